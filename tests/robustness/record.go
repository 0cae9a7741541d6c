package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const (
	// etcd's own limit of 200 ms would leave few requests with a known result on a busy machine.
	requestTimeout    = 5 * time.Second
	requestsPerSecond = 100
)

// A history is what the clients saw during one scenario, and what the members persisted.
type history struct {
	reports         []report.ClientReport
	persisted       []model.EtcdRequest
	uniqueRevisions bool
	windows         []window
	// Every member that was a voter before or after an operation.
	voters members
}

// A window is the time from the request for an operation until its end, on the clock of the reports.
type window struct {
	name       string
	start, end time.Duration
}

// record runs the operations of a scenario under traffic.
func record(ctx context.Context, lg *zap.Logger, c *cluster, s scenario) (*history, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	voters, err := c.settle(ctx, func(now members) bool { return len(now) == 3 })
	if err != nil {
		return nil, fmt.Errorf("the cluster did not start: %w", err)
	}
	h := &history{uniqueRevisions: s.traffic.ExpectUniqueRevision(), voters: voters}
	clients := client.NewSet(identity.NewIDProvider(), time.Now())
	defer clients.Close()
	if c.writer, err = clients.NewClient(c.endpoints); err != nil {
		return nil, err
	}
	// The model starts at revision 1, and the validator looks for a read that confirms it.
	if err := wait(ctx, func(ctx context.Context) error { _, err := c.writer.Get(ctx, "key"); return err }); err != nil {
		return nil, err
	}

	// One watch on all keys runs through each relay, until it has received the last revision.
	lastRevision, collected := make(chan int64, 1), make(chan error, 1)
	defer close(lastRevision)
	go func() {
		collected <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: lg, Endpoints: c.endpoints, MaxRevisionChan: lastRevision, ClientSet: clients,
		})
	}()
	var running sync.WaitGroup
	finish := make(chan struct{})
	if err = startTraffic(ctx, lg, &running, finish, c.endpoints, clients, s.traffic); err == nil {
		err = h.operate(ctx, c, s.operations, clients.BaseTime())
	}
	close(finish)
	if err != nil {
		return nil, err
	}
	// Some requests of the traffic have no deadline.
	defer time.AfterFunc(waitLimit, cancel).Stop()
	running.Wait()

	// The validator needs the last write to succeed.
	revision, err := c.put(ctx, "tombstone", "")
	if err != nil {
		return nil, err
	}
	lastRevision <- revision
	select {
	case err = <-collected:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return nil, fmt.Errorf("a watch did not reach revision %d: %w", revision, err)
	}
	h.reports = clients.Reports()
	return h, nil
}

// operate runs the operations in order, with undisturbed traffic before, between and after them.
func (h *history) operate(ctx context.Context, c *cluster, operations []operation, base time.Time) error {
	for _, o := range operations {
		if err := c.advance(ctx); err != nil {
			return fmt.Errorf("before %s: %w", o.name, err)
		}
		before, err := c.settle(ctx, func(now members) bool { return now.leader() != 0 })
		if err != nil {
			return fmt.Errorf("before %s: %w", o.name, err)
		}
		start := time.Since(base)
		done, err := o.request(ctx, c, before)
		if err != nil {
			return fmt.Errorf("%s: %w", o.name, err)
		}
		after, err := c.settle(ctx, done)
		if err != nil {
			return fmt.Errorf("%s: %w", o.name, err)
		}
		h.windows = append(h.windows, window{o.name, start, time.Since(base)})
		maps.Copy(h.voters, after)
	}
	return c.advance(ctx)
}

func startTraffic(ctx context.Context, lg *zap.Logger, running *sync.WaitGroup, finish <-chan struct{},
	endpoints []string, clients *client.ClientSet, kind traffic.Traffic,
) error {
	traffic.RequestTimeout = requestTimeout
	limiter := rate.NewLimiter(requestsPerSecond, requestsPerSecond)
	keys, storage := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	keyValue := traffic.KeyValue{MemberClientCount: relayCount, ClusterClientCount: 2}
	watch := traffic.WatchDefault
	return errors.Join(
		traffic.SimulateKeyValueTraffic(ctx, running, &keyValue, endpoints, clients, kind, traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, IDs: clients.IdentityProvider(), LeaseIDStorage: identity.NewLeaseIDStorage(),
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(3), KeyStore: keys, Storage: storage, Finish: finish,
		}),
		traffic.SimulateWatchTraffic(ctx, running, &watch, endpoints, clients, kind, traffic.RunWatchLoopParam{
			Config: watch, QPSLimiter: limiter, KeyStore: keys, Storage: storage, Finish: finish, Logger: lg,
		}),
		// The compaction loop of the other kinds panics if its endpoint moves to a member that lags.
		traffic.SimulateCompactionTraffic(ctx, running, nil, endpoints, clients, traffic.Kubernetes, traffic.RunCompactLoopParam{
			Period: 2 * time.Second, Finish: finish,
		}),
	)
}

// put repeats a recorded write until it succeeds, and returns its revision.
func (c *cluster) put(ctx context.Context, key, value string) (revision int64, err error) {
	attempt := 0
	err = wait(ctx, func(ctx context.Context) error {
		// The validator finds a write with an unknown result in the raft log only if its value is unique.
		attempt++
		response, err := c.writer.Put(ctx, key, fmt.Sprint(attempt, value))
		if err == nil {
			revision = response.Header.Revision
		}
		return err
	})
	return revision, err
}
