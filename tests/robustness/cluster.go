package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.uber.org/zap"
)

const (
	// The limit of a wait only detects a hang.
	waitLimit    = 5 * time.Minute
	pollInterval = 100 * time.Millisecond
)

// A platform runs Quorate and the members of one cluster.
type platform interface {
	// create creates the cluster. Its background work ends with ctx.
	create(ctx context.Context, background *sync.WaitGroup) error
	// shutDown stops the members. Once the background work has ended, the raft log of every past and present member
	// is in a subdirectory of wal/.
	shutDown() error
	// status returns the last status that Quorate wrote, or an empty status if there is none yet.
	status() status
	// address returns the host and port at which a member serves clients, or "".
	address(m memberStatus) string
	// credentials returns the current TLS configuration for clients.
	credentials() (*tls.Config, error)
	// process identifies the process of a member, or returns "" if it has none.
	process(name string) string
	// quorate runs a command of Quorate on the cluster.
	quorate(args ...string) error
}

// A cluster is a cluster on a platform, with the relays that lead to its members.
type cluster struct {
	platform
	// The addresses of the relays.
	endpoints []string
	// A client whose requests are not recorded. It must not write.
	observer *clientv3.Client
	// A client whose requests are part of the history.
	writer *client.RecordingClient

	background     sync.WaitGroup
	stopBackground context.CancelFunc
}

// spec holds the fields of the manifest that the scenarios vary.
type spec struct {
	minor, auth, defragment, extraArgs string
}

// Only the traffic may compact, and the validator needs the whole raft log. Members take raft snapshots often.
const manifest = `apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata: {name: robust}
spec:
  size: 3
  version: %s
  auth: {mode: %s}
  maintenance: {defragment: %s}
  etcd:
    autoCompactionMode: periodic
    autoCompactionRetention: "0"
    snapshotCount: 50
    extraArgs: {max-wals: "0", %s}
%s`

// manifest returns the EtcdCluster. more holds additional lines of its spec.
func (s spec) manifest(more string) (string, error) {
	version, err := etcdVersion(s.minor)
	return fmt.Sprintf(manifest, version, cmp.Or(s.auth, "Disabled"), cmp.Or(s.defragment, "Automatic"), s.extraArgs, more), err
}

func etcdVersion(minor string) (string, error) {
	for _, binary := range filepath.SplitList(*etcdBinaries) {
		text, err := output(exec.Command(binary, "--version"))
		if err != nil {
			return "", err
		}
		var version string
		fmt.Sscanf(string(text), "etcd Version: %s", &version)
		if strings.HasPrefix(version, minor+".") {
			return version, nil
		}
	}
	return "", fmt.Errorf("-etcd names no binary of etcd %s", minor)
}

func (c *cluster) start() (err error) {
	background, cancel := context.WithCancel(context.Background())
	c.stopBackground = cancel
	if err := c.startRelays(background); err != nil {
		return err
	}
	if c.observer, err = clientv3.New(clientv3.Config{Endpoints: c.endpoints, Context: background, Logger: zap.NewNop()}); err != nil {
		return err
	}
	return c.create(background, &c.background)
}

// stop stops the clients and the members.
func (c *cluster) stop() error {
	if c.observer != nil {
		c.observer.Close()
	}
	err := c.shutDown()
	c.stopBackground()
	c.background.Wait()
	return err
}

// output runs a command, and returns its standard output.
func output(command *exec.Cmd) ([]byte, error) {
	var stderr strings.Builder
	command.Stderr = &stderr
	stdout, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s%s", strings.Join(command.Args, " "), err, stdout, &stderr)
	}
	return stdout, nil
}

// status is the part of Quorate's status that the driver reads.
type status struct {
	Members      []memberStatus
	Conditions   []struct{ Type, Status, Reason, Message string }
	Certificates struct{ Peer struct{ Authority string } }
}

type memberStatus struct{ Name, Role, ClientURL, Node string }

// unsettled returns why Quorate has not finished its work, or nil.
func (s status) unsettled() error {
	if len(s.Conditions) == 0 {
		return errors.New("there is no status; see quorate.log")
	}
	want := map[string]string{"Ready": "AllMembersReady", "Progressing": "Settled", "SpecApplied": "Applied", "CertificatesReady": "AsExpected"}
	for _, condition := range s.Conditions {
		if reason, ok := want[condition.Type]; ok && condition.Reason != reason {
			return fmt.Errorf("%s is %s: %s", condition.Type, condition.Status, condition.Message)
		}
	}
	return nil
}

// wait calls check until it returns nil.
func wait(ctx context.Context, check func(context.Context) error) error {
	deadline := time.After(waitLimit)
	for {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		err := check(attempt)
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-deadline:
			return fmt.Errorf("after %v: %w", waitLimit, err)
		case <-time.After(pollInterval):
		}
	}
}
