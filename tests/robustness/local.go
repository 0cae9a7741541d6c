package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/storage/datadir"
	"sigs.k8s.io/yaml"
)

const firstPort = "31000"

// local is the platform of `quorate up`.
type local struct {
	dir  string
	spec spec
	up   *exec.Cmd
}

func inLocalMode(dir string, s spec) platform { return &local{dir: dir, spec: s} }

// local returns the platform, in the scenarios for local mode.
func (c *cluster) local() *local { return c.platform.(*local) }

func (l *local) path(parts ...string) string {
	return filepath.Join(l.dir, "cluster", filepath.Join(parts...))
}

func (l *local) create(ctx context.Context, background *sync.WaitGroup) error {
	background.Go(func() { l.keepLogs(ctx) })
	if err := errors.Join(os.Mkdir(l.path(), 0o700), l.apply()); err != nil {
		return err
	}
	return l.startQuorate()
}

func (l *local) shutDown() error {
	defer l.killQuorate()
	return l.quorate("down")
}

// apply replaces the manifest with that of l.spec.
func (l *local) apply() error {
	text, err := l.spec.manifest("")
	if err != nil {
		return err
	}
	draft := filepath.Join(l.dir, "draft.yaml")
	if err := os.WriteFile(draft, []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(draft, l.path("cluster.yaml"))
}

func (l *local) command(args ...string) *exec.Cmd {
	command := exec.Command(*quorateBinary, args...)
	command.Env = append(os.Environ(), "QUORATE_DIR="+l.path(), "QUORATE_ETCD="+*etcdBinaries)
	return command
}

func (l *local) quorate(args ...string) error {
	_, err := output(l.command(args...))
	return err
}

func (l *local) startQuorate() error {
	logFile, err := os.OpenFile(filepath.Join(l.dir, "quorate.log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer logFile.Close()
	up := l.command("up", "--port", firstPort)
	up.Stdout, up.Stderr = logFile, logFile
	// If the driver panics, Quorate stops the members.
	up.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := up.Start(); err != nil {
		return err
	}
	l.up = up
	return nil
}

// killQuorate sends SIGKILL, which leaves the members running. It reports whether Quorate was still running.
func (l *local) killQuorate() bool {
	up := l.up
	if up == nil {
		return false
	}
	l.up = nil
	up.Process.Kill()
	up.Wait()
	return up.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
}

func (l *local) status() (s status) {
	if text, err := os.ReadFile(l.path("status.yaml")); err == nil {
		yaml.Unmarshal(text, &s)
	}
	return s
}

func (l *local) address(m memberStatus) string { return strings.TrimPrefix(m.ClientURL, "https://") }

// process returns the line with the process ID of a member, or "" if it has no process.
func (l *local) process(name string) string {
	text, _ := os.ReadFile(l.path("members", name, "pid"))
	pid, _, _ := strings.Cut(string(text), "\n")
	return pid
}

func (l *local) credentials() (*tls.Config, error) {
	// The files are links into a directory that Quorate replaces as a whole.
	ca, err := filepath.EvalSymlinks(l.path("tls", "ca.crt"))
	if err != nil {
		return nil, err
	}
	dir := filepath.Dir(ca)
	certificate, err := tls.LoadX509KeyPair(filepath.Join(dir, "client.crt"), filepath.Join(dir, "client.key"))
	trusted, readErr := os.ReadFile(ca)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}, errors.Join(err, readErr)
}

// keepLogs makes a hard link to each WAL file until ctx ends. The validator needs the raft log from its first entry,
// but a member that joins starts at a snapshot, and Quorate deletes the data of a member that leaves.
func (l *local) keepLogs(ctx context.Context) {
	for last := false; !last; time.Sleep(pollInterval) {
		last = ctx.Err() != nil
		entries, _ := os.ReadDir(l.path("members"))
		for _, entry := range entries {
			from := datadir.ToWALDir(l.path("members", entry.Name(), "data"))
			to := datadir.ToWALDir(filepath.Join(l.dir, "wal", entry.Name()))
			files, _ := os.ReadDir(from)
			for _, file := range files {
				// Most links exist already. A missing link is a gap, which fails persistedRequests.
				if filepath.Ext(file.Name()) == ".wal" && os.MkdirAll(to, 0o700) == nil {
					os.Link(filepath.Join(from, file.Name()), filepath.Join(to, file.Name()))
				}
			}
		}
	}
}
