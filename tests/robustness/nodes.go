package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

// The scenarios on Kubernetes with several nodes. Each of their operations hits the node of the leader.
var kubernetesScenarios = []scenario{
	{"drain", onKubernetes, spec{minor: "3.6", auth: "Enabled", extraArgs: shortLog}, traffic.Kubernetes, []operation{drain}},
	{"move", onKubernetes, spec{minor: "3.7", extraArgs: shortLog}, traffic.EtcdPutDeleteLease, []operation{replaceLeader}},
	{"power-loss", onKubernetes, spec{minor: "3.7", extraArgs: shortLog}, traffic.EtcdPutDeleteLease, []operation{powerLoss}},
	{"partition", onKubernetes, spec{minor: "3.6", extraArgs: shortLog}, traffic.Kubernetes, []operation{cutOffFromPeers, cutOffFromAll}},
	{"cloud", onCloud, spec{minor: "3.6", auth: "Enabled", extraArgs: shortLog}, traffic.Kubernetes, []operation{drainAll, powerLoss}},
}

var drain = operation{"drain the leader's node", func(_ context.Context, c *cluster, before members) (proof, error) {
	leader := before.leader()
	node := c.node(before[leader])
	return func(now members) bool {
		return now.replaced(before, leader) && now.count(func(_ uint64, m member) bool { return c.node(m) == node }) == 0
	}, c.kubernetes().kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout="+waitLimit.String())
}}

var powerLoss = failNode("cut the power of the leader's node", 1, "on", func(node string, _ []string) error { return nodes("off", node) })

// Clients still reach the old leader, which must not answer them from its outdated data.
var cutOffFromPeers = failNode("cut the leader's node off from its peers", 0, "reconnect", func(node string, peers []string) (err error) {
	for _, peer := range peers {
		err = errors.Join(err, nodes("disconnect", node, peer))
	}
	return err
})

var cutOffFromAll = failNode("cut the leader's node off entirely", 0, "reconnect", func(node string, _ []string) error { return nodes("disconnect", node) })

// failNode applies a fault to the leader's node, and undoes it once Quorate has reported the failure and the traffic has
// continued under another leader. No member may be replaced, and the given number of members must restart.
func failNode(name string, restarts int, undo string, fault func(node string, peers []string) error) operation {
	return operation{name, func(ctx context.Context, c *cluster, before members) (proof, error) {
		leader := before.leader()
		node := c.node(before[leader])
		var peers []string
		for id, m := range before {
			if id != leader {
				peers = append(peers, c.node(m))
			}
		}
		if slices.Contains(peers, node) {
			return nil, fmt.Errorf("the leader shares %s with another member", node)
		}
		if err := fault(node, peers); err != nil {
			return nil, err
		}
		err := wait(ctx, func(context.Context) error {
			leads := func(m memberStatus) bool { return m.Role == "leader" && m.Node != node }
			if s := c.status(); s.unsettled() == nil || !slices.ContainsFunc(s.Members, leads) {
				return errors.New("the status does not report the failure and another leader")
			}
			return nil
		})
		if err == nil {
			err = c.advance(ctx)
		}
		return func(now members) bool {
			return len(now) == len(before) && now.kept(before) == len(before) && now.restarted(before) == restarts
		}, errors.Join(err, nodes(undo, node))
	}}
}

// node returns the node of a member.
func (c *cluster) node(m member) string {
	for _, s := range c.status().Members {
		if s.Name == m.name {
			return s.Node
		}
	}
	return ""
}
