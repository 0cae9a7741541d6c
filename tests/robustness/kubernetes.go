package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// The members run on the added nodes, with volumes on their disks. See docs/development/test-cluster.md.
const onAddedNodes = `  drainPolicy: Replace
  storage: {volumeClaimTemplate: {spec: {storageClassName: local, resources: {requests: {storage: 1Gi}}}}}
  podTemplate: {spec: {nodeSelector: {pool: added}, tolerations: [{key: added, operator: Exists}]}}
`

// kubernetes is the platform of the operator that is installed in the cluster of KUBECONFIG.
type kubernetes struct {
	dir, namespace string
	spec           spec
	// placement holds more lines of the spec, and documents more objects of the namespace.
	placement, documents string

	mutex     sync.Mutex
	published status
	pods      map[string]pod
	clientTLS *tls.Config
}

// pod is the part of a Pod that the driver reads.
type pod struct {
	Metadata struct{ Name string }
	Status   struct {
		PodIP             string
		ContainerStatuses []struct{ ContainerID string }
	}
}

func onKubernetes(dir string, s spec) platform {
	return &kubernetes{dir: dir, namespace: fmt.Sprint("robust-", filepath.Base(dir), "-", os.Getpid()), spec: s, placement: onAddedNodes, pods: map[string]pod{}}
}

// kubernetes returns the platform, in the scenarios for Kubernetes.
func (c *cluster) kubernetes() *kubernetes {
	if cloud, ok := c.platform.(cloud); ok {
		return cloud.kubernetes
	}
	return c.platform.(*kubernetes)
}

func (k *kubernetes) command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, *kubectlBinary, append([]string{"--namespace", k.namespace}, args...)...)
}

func (k *kubernetes) kubectl(args ...string) error {
	_, err := output(k.command(context.Background(), args...))
	return err
}

// get reads objects into the value that `into` points to.
func (k *kubernetes) get(into any, args ...string) error {
	text, err := output(k.command(context.Background(), append([]string{"get", "--output=json"}, args...)...))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// nodes runs the command that controls the added nodes.
func nodes(args ...string) error {
	_, err := output(exec.Command(*nodesCommand, args...))
	return err
}

// resetNodes undoes whatever an earlier scenario has done to the added nodes.
func (k *kubernetes) resetNodes() error {
	var added struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	if err := k.get(&added, "nodes", "--selector=pool=added"); err != nil {
		return err
	}
	var names []string
	for _, node := range added.Items {
		names = append(names, node.Metadata.Name)
	}
	return errors.Join(nodes(append([]string{"reconnect"}, names...)...), nodes(append([]string{"on"}, names...)...),
		k.kubectl("uncordon", "--selector=pool=added"),
		k.kubectl("wait", "nodes", "--selector=pool=added", "--for=condition=Ready", "--timeout="+waitLimit.String()))
}

func (k *kubernetes) create(ctx context.Context, background *sync.WaitGroup) error {
	text, err := k.spec.manifest(k.placement)
	path := filepath.Join(k.dir, "cluster.yaml")
	if err = errors.Join(err, os.WriteFile(path, []byte(text+k.documents), 0o600), k.resetNodes()); err != nil {
		return err
	}
	if err := errors.Join(k.kubectl("create", "namespace", k.namespace), k.kubectl("apply", "--filename", path)); err != nil {
		return err
	}
	background.Go(func() { watch(ctx, k, "etcdclusters", func(c struct{ Status status }) { k.published = c.Status }) })
	background.Go(func() { watch(ctx, k, "pods", func(p pod) { k.pods[p.Metadata.Name] = p }) })
	return wait(ctx, func(context.Context) error { return k.readCredentials() })
}

// watch calls update, with the mutex held, for each new state of an object until ctx ends.
func watch[T any](ctx context.Context, k *kubernetes, kind string, update func(T)) {
	for ctx.Err() == nil {
		command := k.command(ctx, "get", kind, "--watch", "--output=json")
		stdout, err := command.StdoutPipe()
		if err != nil || command.Start() != nil {
			return
		}
		for decoder := json.NewDecoder(stdout); ; {
			var object T
			if decoder.Decode(&object) != nil {
				break
			}
			k.mutex.Lock()
			update(object)
			k.mutex.Unlock()
		}
		command.Process.Kill()
		command.Wait()
	}
}

func (k *kubernetes) readCredentials() error {
	var secret struct{ Data map[string][]byte }
	if err := k.get(&secret, "secret", "robust-client"); err != nil {
		return err
	}
	certificate, err := tls.X509KeyPair(secret.Data["tls.crt"], secret.Data["tls.key"])
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(secret.Data["ca.crt"])
	k.mutex.Lock()
	defer k.mutex.Unlock()
	k.clientTLS = &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}, ServerName: "robust." + k.namespace + ".svc"}
	return nil
}

// shutDown deletes the cluster. The volumes outlive their PVCs, also those of the members that have left.
func (k *kubernetes) shutDown() error {
	events, _ := output(k.command(context.Background(), "get", "events", "--sort-by=.metadata.creationTimestamp"))
	var volumes struct {
		Items []struct {
			Spec struct {
				ClaimRef struct{ Namespace, Name string }
				Local    struct{ Path string }
			}
		}
	}
	errs := []error{
		os.WriteFile(filepath.Join(k.dir, "events.log"), events, 0o600), k.resetNodes(),
		k.kubectl("delete", "etcdclusters", "--all", "--cascade=foreground", "--timeout="+waitLimit.String()),
		k.kubectl("delete", "namespace", k.namespace, "--wait=false"), k.get(&volumes, "persistentvolumes"),
	}
	for _, volume := range volumes.Items {
		if claim := volume.Spec.ClaimRef; claim.Namespace == k.namespace && volume.Spec.Local.Path != "" {
			errs = append(errs, linkLog(filepath.Join(volume.Spec.Local.Path, "data"), filepath.Join(k.dir, "wal", claim.Name)))
		}
	}
	return errors.Join(errs...)
}

// linkLog makes a data directory appear under another name, unless its member never started.
func linkLog(data, name string) error {
	if _, err := os.Stat(filepath.Join(data, "member", "wal")); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.Symlink(data, name))
}

func (k *kubernetes) status() status {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	return k.published
}

// address returns the Pod's IP address, because this machine does not resolve the names of Pods.
func (k *kubernetes) address(m memberStatus) string {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	ip := k.pods[m.Name].Status.PodIP
	if _, port, err := net.SplitHostPort(strings.TrimPrefix(m.ClientURL, "https://")); err == nil && ip != "" {
		return net.JoinHostPort(ip, port)
	}
	return ""
}

func (k *kubernetes) credentials() (*tls.Config, error) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	if k.clientTLS == nil {
		return nil, errors.New("the client Secret has not been read yet")
	}
	return k.clientTLS.Clone(), nil
}

// process returns the ID of the member's container.
func (k *kubernetes) process(name string) string {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	for _, container := range k.pods[name].Status.ContainerStatuses {
		return container.ContainerID
	}
	return ""
}

func (k *kubernetes) quorate(args ...string) error {
	_, err := output(exec.Command(*quorateBinary, append(args, "--namespace", k.namespace)...))
	return err
}
