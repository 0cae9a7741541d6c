// Command robustness runs the traffic of etcd's robustness framework while Quorate changes a cluster, and gives the
// recorded history to etcd's validator. scripts/check/robustness builds and runs it. See docs/development/test-suites.md.
//
// An operation ends when Quorate reports that it has finished and the driver has found this evidence:
//
//   - scale (etcd 3.7): etcd lists five voters that respond, and then three.
//   - replace-leader (etcd 3.6): etcd lists a new voter in place of the former leader.
//   - roll (etcd 3.7): Each member has the same ID and a new process.
//   - upgrade, downgrade (etcd 3.5 to 3.7, and 3.7 to 3.5): After each step, each member has the same ID and reports the
//     new version.
//   - defragment (etcd 3.6): Each database exceeds 100 MB, and then shrinks without a restart.
//   - rotate-certificates (etcd 3.6, with authentication): Each member accepts the new client certificate and rejects the
//     old one. The old CA verifies no member.
//   - kill (etcd 3.7): Quorate gets SIGKILL during a replacement of the leader, and again during a rolling update. Each
//     time, the operation is still unfinished 100 revisions later, and a new Quorate process finishes it.
//
// On Kubernetes, DNS records are cached for 30 s, each member has its own node and a local volume, and every operation
// hits the node of the leader:
//
//   - drain (etcd 3.6, with authentication): kubectl drain completes, and a new voter on another node has replaced the
//     leader.
//   - move (etcd 3.7): After quorate replace, etcd lists a new voter in place of the former leader.
//   - power-loss (etcd 3.7): Another leader commits 100 revisions while the node is off. The member returns with the same
//     ID and a new process.
//   - partition (etcd 3.6): The same without a restart, twice: while only the peers are cut off, so that clients still
//     reach the old leader, and while everything is.
//   - cloud (etcd 3.6, with authentication): With attachable disks in zones and a default-deny policy instead: every node
//     is drained in turn, and each member keeps its ID. Then as in power-loss.
//
// Each scenario starts a new cluster of three members, with TLS for peers and clients. The framework's clients send
// about 100 requests per second, open watches and compact the history. Five more watches follow all keys until the last
// revision. Scenarios that stay on etcd 3.7 use the framework's mix of puts, deletes, transactions and leases. The
// others use its imitation of a Kubernetes API server, because that mix needs an API that older versions lack. A
// request fails if, for example, its member stops or its revision was compacted. The validator allows a failed write to
// have taken effect or not.
//
// A scenario passes only if all of the following are true:
//
//   - During each operation, at least 20 reads, 20 writes and 75% of all requests succeeded, and at least 100 watch
//     events arrived.
//   - Every voter answered requests, including those that joined or left.
//   - Every check of the validator succeeded. A check that was skipped or timed out is a failure.
//   - The validator rejects a copy of the history without one acknowledged write, and a copy without one watch event.
//
// A failed scenario prints the path of its directory, which holds:
//
//   - quorate.log or events.log: Quorate's log in local mode, or the Events on Kubernetes.
//   - cluster/ and wal/: The data and the log of each remaining member, and the raft logs of all members.
//   - validator.log: The validator's log, which names the client and the guarantee that was violated.
//   - history/: The requests and watch events of each client, as JSON, if a check of the history failed.
//   - history.html: A diagram of a history that is not linearizable.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

var (
	quorateBinary = flag.String("quorate", "quorate", "the quorate binary")
	etcdBinaries  = flag.String("etcd", "", "an etcd binary of each minor version, separated by colons")
	kubectlBinary = flag.String("kubectl", "kubectl", "the kubectl binary, for the scenarios on Kubernetes")
	nodesCommand  = flag.String("nodes", "tests/cluster/nodes", "the command that controls the nodes of the test cluster")
	workDir       = flag.String("dir", "", "an empty directory for the clusters; only those of failed scenarios are kept")

	// The results. os.Stdout itself is redirected, because the validator prints long diffs there.
	out = log.New(os.Stdout, "", 0)
)

func main() {
	flag.Parse()
	selected, err := selectScenarios(flag.Args())
	if err == nil && (*etcdBinaries == "" || *workDir == "") {
		err = errors.New("-etcd and -dir are required")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "robustness:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	passed := 0
	for _, s := range selected {
		out.Printf("scenario %s", s.name)
		start, dir := time.Now(), filepath.Join(*workDir, s.name)
		if err := run(ctx, s, dir); err != nil {
			out.Printf("  FAILED: %v\n  the logs and the history are in %s", err, dir)
		} else {
			out.Printf("  ok (%.0f s)", time.Since(start).Seconds())
			passed++
			os.RemoveAll(dir)
		}
		if ctx.Err() != nil {
			break
		}
	}
	if passed < len(selected) {
		out.Fatalf("test result: FAILED. %d passed; %d failed", passed, len(selected)-passed)
	}
	out.Printf("test result: ok. %d passed; 0 failed", passed)
}

// selectScenarios returns the scenarios for local mode by default. The name "kubernetes" stands for all of its scenarios.
func selectScenarios(names []string) ([]scenario, error) {
	if len(names) == 0 {
		return scenarios, nil
	}
	if slices.Equal(names, []string{"kubernetes"}) {
		return kubernetesScenarios, nil
	}
	all := slices.Concat(scenarios, kubernetesScenarios)
	var known []string
	for _, s := range all {
		known = append(known, s.name)
	}
	var selected []scenario
	for _, name := range names {
		i := slices.Index(known, name)
		if i < 0 {
			return nil, fmt.Errorf("unknown scenario %q; the scenarios are %v", name, known)
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// run records one scenario on a new cluster, and checks the history.
func run(ctx context.Context, s scenario, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	logFile, err := os.Create(filepath.Join(dir, "validator.log"))
	if err != nil {
		return err
	}
	defer logFile.Close()
	os.Stdout = logFile
	lg := zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig()), logFile, zap.InfoLevel))

	c := &cluster{platform: s.platform(dir, s.spec)}
	var h *history
	if err = c.start(); err == nil {
		h, err = record(ctx, lg, c, s)
	}
	// The members must have stopped before their logs are read.
	if err = errors.Join(err, c.stop()); err != nil {
		return err
	}
	if h.persisted, err = persistedRequests(lg, dir); err != nil {
		return fmt.Errorf("cannot read the raft logs: %w", err)
	}
	if err := errors.Join(h.checkCoverage(), h.checkGuarantees(lg, dir)); err != nil {
		return errors.Join(err, h.save(lg, dir))
	}
	return h.checkValidator()
}
