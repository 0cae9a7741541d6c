package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.uber.org/zap"
	"sigs.k8s.io/yaml"
)

const (
	// The limit of a wait only detects a hang.
	waitLimit    = 5 * time.Minute
	pollInterval = 100 * time.Millisecond
	firstPort    = "31000"
)

// A cluster is a cluster in local mode, with the relays that lead to its members.
type cluster struct {
	dir  string
	spec spec
	up   *exec.Cmd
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
`

func (c *cluster) path(parts ...string) string {
	return filepath.Join(c.dir, "cluster", filepath.Join(parts...))
}

func (c *cluster) start() (err error) {
	background, cancel := context.WithCancel(context.Background())
	c.stopBackground = cancel
	c.background.Go(func() { c.keepLogs(background) })
	if err := c.startRelays(background); err != nil {
		return err
	}
	if c.observer, err = clientv3.New(clientv3.Config{Endpoints: c.endpoints, Context: background, Logger: zap.NewNop()}); err != nil {
		return err
	}
	if err := errors.Join(os.Mkdir(c.path(), 0o700), c.apply()); err != nil {
		return err
	}
	return c.startQuorate()
}

// stop stops Quorate, the members and the relays. The members keep their data.
func (c *cluster) stop() error {
	err := c.quorate("down")
	c.killQuorate()
	if c.observer != nil {
		c.observer.Close()
	}
	c.stopBackground()
	c.background.Wait()
	return err
}

// apply replaces the manifest with that of c.spec.
func (c *cluster) apply() error {
	version, err := etcdVersion(c.spec.minor)
	if err != nil {
		return err
	}
	text := fmt.Sprintf(manifest, version, cmp.Or(c.spec.auth, "Disabled"), cmp.Or(c.spec.defragment, "Automatic"), c.spec.extraArgs)
	draft := filepath.Join(c.dir, "draft.yaml")
	if err := os.WriteFile(draft, []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(draft, c.path("cluster.yaml"))
}

func etcdVersion(minor string) (string, error) {
	for _, binary := range filepath.SplitList(*etcdBinaries) {
		output, err := exec.Command(binary, "--version").Output()
		if err != nil {
			return "", fmt.Errorf("cannot run %s: %w", binary, err)
		}
		var version string
		fmt.Sscanf(string(output), "etcd Version: %s", &version)
		if strings.HasPrefix(version, minor+".") {
			return version, nil
		}
	}
	return "", fmt.Errorf("-etcd names no binary of etcd %s", minor)
}

func (c *cluster) command(args ...string) *exec.Cmd {
	command := exec.Command(*quorateBinary, args...)
	command.Env = append(os.Environ(), "QUORATE_DIR="+c.path(), "QUORATE_ETCD="+*etcdBinaries)
	return command
}

func (c *cluster) quorate(args ...string) error {
	if output, err := c.command(args...).CombinedOutput(); err != nil {
		return fmt.Errorf("quorate %s: %w: %s", strings.Join(args, " "), err, output)
	}
	return nil
}

func (c *cluster) startQuorate() error {
	logFile, err := os.OpenFile(filepath.Join(c.dir, "quorate.log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer logFile.Close()
	up := c.command("up", "--port", firstPort)
	up.Stdout, up.Stderr = logFile, logFile
	// If the driver panics, Quorate stops the members.
	up.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := up.Start(); err != nil {
		return err
	}
	c.up = up
	return nil
}

// killQuorate sends SIGKILL, which leaves the members running. It reports whether Quorate was still running.
func (c *cluster) killQuorate() bool {
	up := c.up
	if up == nil {
		return false
	}
	c.up = nil
	up.Process.Kill()
	up.Wait()
	return up.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
}

// status is the part of Quorate's status that the driver reads.
type status struct {
	Members      []struct{ Role, ClientURL string }
	Conditions   []struct{ Type, Status, Reason, Message string }
	Certificates struct{ Peer struct{ Authority string } }
}

// status returns the last status that Quorate wrote, or an empty status if there is none yet.
func (c *cluster) status() (s status) {
	if text, err := os.ReadFile(c.path("status.yaml")); err == nil {
		yaml.Unmarshal(text, &s)
	}
	return s
}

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
