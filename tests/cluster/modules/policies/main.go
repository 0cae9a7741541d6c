// Command policies enforces NetworkPolicies on one node. kube-network-policies evaluates the first packet of each connection.
// Its own nftables rules need CONFIG_NFT_QUEUE, which not every kernel has, so iptables rules also queue the packets.
package main

import (
	"context"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/kube-network-policies/pkg/networkpolicy"
)

// rules select the connections to evaluate. DNS and the API server run on node1, but its Pods also need a policy to reach them.
var rules = []string{
	"FORWARD -s 10.244.0.0/15",
	"FORWARD ! -s 10.244.0.0/15 -d 10.244.0.0/15",
	"INPUT -i cni0 -d 10.96.0.10",
	"INPUT -i cni0 -p tcp --dport 6443",
}

// Policies select the DNS server by Pod labels, so it is presented as a Pod.
var dns = &core.Pod{
	ObjectMeta: meta.ObjectMeta{Namespace: "kube-system", Name: "coredns", Labels: map[string]string{"k8s-app": "kube-dns"}},
	Spec: core.PodSpec{Containers: []core.Container{{Ports: []core.ContainerPort{
		{Name: "dns", ContainerPort: 53, Protocol: core.ProtocolUDP},
		{Name: "dns-tcp", ContainerPort: 53, Protocol: core.ProtocolTCP},
	}}}},
	Status: core.PodStatus{Phase: core.PodRunning, PodIPs: []core.PodIP{{IP: "10.96.0.10"}}},
}

func iptables(action, rule string) error {
	return exec.Command("iptables", strings.Fields("-w -t mangle "+action+" "+rule+" -m conntrack --ctstate NEW -j NFQUEUE --queue-num 100 --queue-bypass")...).Run()
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: policies NODE")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(node string) error {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		return err
	}
	// Do not connect to the NRI socket of another containerd. With NRIdisabled, v0.8.0 panics at the first unknown address.
	os.Setenv("NRI_PLUGIN_SOCKET", "none")
	api := kubernetes.NewForConfigOrDie(config)
	factory := informers.NewSharedInformerFactory(api, 0)
	pods := factory.Core().V1().Pods()
	controller, err := networkpolicy.NewController(api, factory.Networking().V1().NetworkPolicies(), factory.Core().V1().Namespaces(), pods,
		nil, nil, nil, nil, networkpolicy.Config{NodeName: node, QueueID: 100})
	if err != nil {
		return err
	}
	for _, rule := range rules {
		if iptables("-C", rule) != nil {
			if err := iptables("-A", rule); err != nil {
				return err
			}
		}
		defer iptables("-D", rule)
	}
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	factory.Start(ctx.Done())
	go wait.Until(func() { _ = pods.Informer().GetIndexer().Add(dns) }, 200*time.Millisecond, ctx.Done()) // each relist removes it
	return controller.Run(ctx)
}
