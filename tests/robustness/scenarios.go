package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

// A scenario is a sequence of operations on a new cluster of three members.
type scenario struct {
	name     string
	platform func(dir string, s spec) platform
	spec     spec
	// Only traffic.Kubernetes works before etcd 3.7, because the other kinds call RangeStream.
	traffic    traffic.Traffic
	operations []operation
}

// An operation asks Quorate for a change, and returns the proof of that change.
type operation struct {
	name    string
	request func(ctx context.Context, c *cluster, before members) (proof, error)
}

// A proof holds for the members only after an operation has happened.
type proof func(now members) bool

// With a short raft log, a member that joins or restarts must catch up from a snapshot.
const shortLog = `snapshot-catchup-entries: "10", `

var scenarios = []scenario{
	{"scale", inLocalMode, spec{minor: "3.7", extraArgs: shortLog}, traffic.EtcdPutDeleteLease, []operation{scale(5), scale(3)}},
	{"replace-leader", inLocalMode, spec{minor: "3.6", extraArgs: shortLog}, traffic.Kubernetes, []operation{replaceLeader}},
	{"roll", inLocalMode, spec{minor: "3.7", extraArgs: shortLog}, traffic.EtcdPutDeleteLease, []operation{roll}},
	{"upgrade", inLocalMode, spec{minor: "3.5"}, traffic.Kubernetes, []operation{moveTo("3.6"), moveTo("3.7")}},
	{"downgrade", inLocalMode, spec{minor: "3.7"}, traffic.Kubernetes, []operation{moveTo("3.6"), moveTo("3.5")}},
	{"defragment", inLocalMode, spec{minor: "3.6", defragment: "Never"}, traffic.Kubernetes, []operation{fragment, defragment}},
	{"rotate-certificates", inLocalMode, spec{minor: "3.6", auth: "Enabled"}, traffic.Kubernetes, []operation{rotateCertificates}},
	{"kill", inLocalMode, spec{minor: "3.7", extraArgs: shortLog}, traffic.EtcdPutDeleteLease, []operation{
		killDuring(replaceLeader, membershipIsHalfChanged), killDuring(roll, someAreRestarted),
	}},
}

func scale(size int) operation {
	return operation{fmt.Sprint("scale to ", size), func(_ context.Context, c *cluster, before members) (proof, error) {
		return func(now members) bool {
			return len(before) != size && len(now) == size && now.kept(before) == min(size, len(before))
		}, c.quorate("scale", strconv.Itoa(size))
	}}
}

var replaceLeader = operation{"replace the leader", func(_ context.Context, c *cluster, before members) (proof, error) {
	leader := before.leader()
	return func(now members) bool { return now.replaced(before, leader) }, c.quorate("replace", before[leader].name)
}}

var roll = operation{"roll out a flag", func(_ context.Context, c *cluster, before members) (proof, error) {
	c.local().spec.extraArgs += `max-txn-ops: "256"`
	return func(now members) bool { return now.restarted(before) == len(before) }, c.local().apply()
}}

func moveTo(minor string) operation {
	return operation{"move to etcd " + minor, func(_ context.Context, c *cluster, before members) (proof, error) {
		moved := func(_ uint64, m member) bool { return strings.HasPrefix(m.version, minor+".") }
		c.local().spec.minor = minor
		return func(now members) bool {
			return before.count(moved) == 0 && now.count(moved) == len(before) && now.kept(before) == len(before)
		}, c.local().apply()
	}}
}

// Quorate defragments a database of at least this size.
const largeDatabase = 100_000_000

func isLarge(_ uint64, m member) bool { return m.dbSize >= largeDatabase }

// fragment leaves large databases that are nearly empty. Its requests are recorded, because they change the revision.
var fragment = operation{"write and delete 105 MB", func(ctx context.Context, c *cluster, _ members) (proof, error) {
	const count = 105
	for i := range count {
		if _, err := c.put(ctx, fmt.Sprint("ballast/", i), strings.Repeat("x", largeDatabase/100)); err != nil {
			return nil, err
		}
	}
	for i := range count {
		err := wait(ctx, func(ctx context.Context) error {
			_, err := c.writer.Delete(ctx, fmt.Sprint("ballast/", i))
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return func(now members) bool { return now.count(isLarge) == len(now) }, nil
}}

// Only a defragmentation makes the database of a running member shrink.
var defragment = operation{"defragment", func(_ context.Context, c *cluster, before members) (proof, error) {
	c.local().spec.defragment = "Automatic"
	return func(now members) bool {
		return before.count(isLarge) == len(before) && now.count(isLarge) == 0 &&
			now.kept(before) == len(before) && now.restarted(before) == 0
	}, c.local().apply()
}}

var rotateCertificates = operation{"rotate the CAs", func(_ context.Context, c *cluster, before members) (proof, error) {
	oldPeerCA := c.status().Certificates.Peer.Authority
	old, err := c.credentials()
	if err != nil {
		return nil, err
	}
	// The member accepts the new files, and neither the old CA nor the old client certificate works.
	rotated := func(_ uint64, m member) bool {
		current, err := c.credentials()
		return err == nil && connects(m, current) &&
			!connects(m, &tls.Config{RootCAs: old.RootCAs, Certificates: current.Certificates}) &&
			!connects(m, &tls.Config{RootCAs: current.RootCAs, Certificates: old.Certificates})
	}
	return func(now members) bool {
		return c.status().Certificates.Peer.Authority != oldPeerCA && now.restarted(before) == len(before) && now.count(rotated) == len(now)
	}, c.quorate("rotate-certificates")
}}

func connects(m member, config *tls.Config) bool {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}, Timeout: waitLimit}
	response, err := client.Get(m.url + "/version")
	if err == nil {
		response.Body.Close()
	}
	return err == nil
}

// killDuring kills Quorate once halfDone returns nil. The traffic must go on without Quorate, the operation must
// still be unfinished afterwards, and a new Quorate process must finish it.
func killDuring(o operation, halfDone func(context.Context, *cluster, members) error) operation {
	return operation{o.name + ", with a kill", func(ctx context.Context, c *cluster, before members) (proof, error) {
		done, err := o.request(ctx, c, before)
		if err != nil {
			return nil, err
		}
		isHalfDone := func(ctx context.Context) error { return halfDone(ctx, c, before) }
		if err := wait(ctx, isHalfDone); err != nil {
			return nil, fmt.Errorf("found no moment for the kill: %w", err)
		}
		if !c.local().killQuorate() {
			return nil, errors.New("Quorate exited before the kill")
		}
		if err := c.advance(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("without Quorate: %w", err), c.local().startQuorate())
		}
		if err := wait(ctx, isHalfDone); err != nil {
			return nil, errors.Join(fmt.Errorf("the kill came too late: %w", err), c.local().startQuorate())
		}
		return done, c.local().startQuorate()
	}}
}

func membershipIsHalfChanged(ctx context.Context, c *cluster, before members) error {
	// A linearizable request can wait at the member that leaves until the moment has passed.
	list, err := c.observer.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return err
	}
	for _, m := range list.Members {
		if m.IsLearner || len(list.Members) != len(before) {
			return nil
		}
	}
	return fmt.Errorf("etcd lists %d voters and no learner", len(list.Members))
}

func someAreRestarted(_ context.Context, c *cluster, before members) error {
	n := before.count(func(_ uint64, m member) bool { return c.process(m.name) != m.process })
	if n == 0 || n == len(before) {
		return fmt.Errorf("%d of %d members have left their process", n, len(before))
	}
	return nil
}
