// Command disks is a CSI driver that imitates a cloud's zonal block storage. tests/cluster/disks runs it.
//
//	disks DIR controller            creates, attaches, expands and deletes disks
//	disks DIR node KUBELET NODE     mounts disks for the kubelet whose root directory is KUBELET
//	disks DIR freeze|thaw|break PV  injects a fault into one disk, or undoes it
//	disks DIR fence [NODE]          breaks all disks, or those that are attached to the node
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

const (
	driver  = "disks.quorate.dev"
	zoneKey = "topology.kubernetes.io/zone"
)

// dir holds the disks and the faults. All nodes share it.
var dir string

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: disks DIR COMMAND [ARGUMENT...]")
	}
	dir = os.Args[1]
	if err := run(os.Args[2], os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, "disks:", status.Convert(err).Message())
		os.Exit(1)
	}
}

func run(command string, args []string) error {
	faults := map[string]func(*disk) error{"freeze": (*disk).freeze, "thaw": (*disk).thaw, "break": (*disk).fence}
	switch {
	case command == "controller":
		go runAttacher(connect())
		return serve(filepath.Join(dir, "controller.sock"), func(s *grpc.Server) { csi.RegisterControllerServer(s, controller{}) })
	case command == "node" && len(args) == 2:
		socket := filepath.Join(args[0], "plugins_registry", driver+".sock")
		return serve(socket, func(s *grpc.Server) {
			csi.RegisterNodeServer(s, node{name: args[1], api: connect()})
			registration.RegisterRegistrationServer(s, registrar{socket: socket})
		})
	case command == "fence":
		return forEachDisk(func(d *disk) error {
			if len(args) > 0 && d.Node != args[0] {
				return nil
			}
			return d.fence()
		})
	case faults[command] != nil && len(args) == 1:
		return withDisk(args[0], faults[command])
	}
	return fmt.Errorf("invalid command: %s %s", command, strings.Join(args, " "))
}

func connect() kubernetes.Interface {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	config.QPS, config.Burst = 50, 100
	return kubernetes.NewForConfigOrDie(config)
}

// serve handles requests until SIGTERM, and then removes its socket, which tells a kubelet that the driver is gone.
func serve(socket string, register func(*grpc.Server)) error {
	if err := os.MkdirAll(filepath.Dir(socket), 0o750); err != nil {
		return err
	}
	_ = os.Remove(socket)
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		response, err := next(ctx, request)
		if method := path.Base(info.FullMethod); err != nil || strings.HasSuffix(method, "Volume") {
			log.Printf("%s %v: %v", method, request, status.Convert(err))
		}
		return response, err
	}))
	csi.RegisterIdentityServer(server, identity{})
	register(server)
	terminated, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	context.AfterFunc(terminated, server.Stop)
	return server.Serve(listener)
}

type identity struct {
	csi.UnimplementedIdentityServer
}

func (identity) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: driver, VendorVersion: "1"}, nil
}

func (identity) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (identity) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	service := func(t csi.PluginCapability_Service_Type) *csi.PluginCapability {
		return &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: t}}}
	}
	online := &csi.PluginCapability_VolumeExpansion{Type: csi.PluginCapability_VolumeExpansion_ONLINE}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: []*csi.PluginCapability{
		service(csi.PluginCapability_Service_CONTROLLER_SERVICE),
		service(csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS),
		{Type: &csi.PluginCapability_VolumeExpansion_{VolumeExpansion: online}},
	}}, nil
}

// registrar registers the driver with the kubelet, which discovers the socket in its plugin directory.
type registrar struct {
	registration.UnimplementedRegistrationServer
	socket string
}

func (r registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: driver, Endpoint: r.socket, SupportedVersions: []string{"1.0.0"}}, nil
}

func (registrar) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	log.Printf("registration: %v", s)
	return &registration.RegistrationStatusResponse{}, nil
}
