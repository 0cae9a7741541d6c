package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

const onAttachableDisks = `  storage: {volumeClaimTemplate: {spec: {storageClassName: disk, resources: {requests: {storage: 2Gi}}}}}
  podTemplate: {spec: {nodeSelector: {pool: added}, tolerations: [{key: added, operator: Exists}]}}
`

// Denies everything that the shipped policies do not allow, except for the driver's connections to the client port.
const denyByDefault = `---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-by-default}
spec: {podSelector: {}, policyTypes: [Ingress, Egress], ingress: [{ports: [{port: 2384}]}]}
`

// cloud is Kubernetes with attachable disks in zones and with NetworkPolicies.
type cloud struct{ *kubernetes }

func onCloud(dir string, s spec) platform {
	k := onKubernetes(dir, s).(*kubernetes)
	k.placement = onAttachableDisks
	return cloud{k}
}

func (c cloud) create(ctx context.Context, background *sync.WaitGroup) error {
	shipped, err := os.ReadFile("examples/kubernetes/network-policy.yaml")
	policies := strings.NewReplacer("etcd-demo", c.namespace, "demo", "robust").Replace(string(shipped))
	c.documents = denyByDefault + "---\n" + policies
	if err != nil {
		return err
	}
	return c.kubernetes.create(ctx, background)
}

// shutDown first copies the raft logs out of the running members, because their disks are detached afterwards.
func (c cloud) shutDown() error {
	commandLines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range commandLines {
		text, _ := os.ReadFile(path)
		args := strings.Split(string(text), "\x00")
		dataDir := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--data-dir=") })
		for _, member := range c.status().Members {
			if dataDir >= 0 && slices.Contains(args, "--name="+member.Name) {
				from := filepath.Join(filepath.Dir(path), "root", strings.TrimPrefix(args[dataDir], "--data-dir="), "member", "wal")
				to := filepath.Join(c.dir, "wal", member.Name, "member")
				err = errors.Join(err, os.MkdirAll(to, 0o700), exec.Command("cp", "-r", from, to).Run())
			}
		}
	}
	return errors.Join(err, c.kubernetes.shutDown())
}

// Each Pod gets a new address on another node of its zone, as soon as the PodDisruptionBudget permits.
var drainAll = operation{"drain every member's node", func(_ context.Context, c *cluster, before members) (proof, error) {
	var drained []string
	for _, m := range before {
		drained = append(drained, c.node(m))
	}
	var err error
	for _, node := range drained {
		k := c.kubernetes()
		err = errors.Join(err, k.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout="+waitLimit.String()),
			k.kubectl("uncordon", node))
	}
	return func(now members) bool {
		return len(now) == len(before) && now.kept(before) == len(before) && now.restarted(before) == len(before)
	}, err
}}
