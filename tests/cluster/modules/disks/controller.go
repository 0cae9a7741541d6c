package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	mebibyte = 1 << 20
	maxSize  = 1 << 40
)

// minSize is the minimum size of a disk for each filesystem type.
var minSize = map[string]int64{"ext4": 16 * mebibyte, "xfs": 300 * mebibyte}

// controller serves the external provisioner and resizer.
type controller struct {
	csi.UnimplementedControllerServer
}

func (controller) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	response := &csi.ControllerGetCapabilitiesResponse{}
	for _, t := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		// This keeps the provisioner from deleting a disk that has a VolumeAttachment. runAttacher replaces the RPCs.
		csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
	} {
		rpc := &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}}
		response.Capabilities = append(response.Capabilities, &csi.ControllerServiceCapability{Type: rpc})
	}
	return response, nil
}

func roundedSize(requested *csi.CapacityRange) (int64, error) {
	if requested.GetRequiredBytes() > maxSize {
		return 0, status.Error(codes.OutOfRange, "the maximum size of a disk is 1Ti")
	}
	return (requested.GetRequiredBytes() + mebibyte - 1) / mebibyte * mebibyte, nil
}

var creating sync.Mutex

func (controller) CreateVolume(_ context.Context, request *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	size, err := roundedSize(request.CapacityRange)
	if err != nil {
		return nil, err
	}
	d := &disk{name: request.Name}
	for _, c := range request.VolumeCapabilities {
		d.Type = c.GetMount().GetFsType()
		if minSize[d.Type] == 0 || !strings.HasPrefix(c.GetAccessMode().GetMode().String(), "SINGLE_NODE") {
			return nil, status.Error(codes.InvalidArgument, "a disk requires ext4 or xfs, and a single-node access mode")
		}
	}
	preferred := request.GetAccessibilityRequirements().GetPreferred()
	if len(preferred) == 0 {
		return nil, status.Error(codes.InvalidArgument, "a disk needs a zone")
	}
	d.Zone, d.Size = preferred[0].Segments[zoneKey], max(size, minSize[d.Type])
	d.FilesystemSize = d.Size

	creating.Lock()
	defer creating.Unlock()
	err = withDisk(d.name, func(existing *disk) error { d = existing; return nil })
	if status.Code(err) == codes.NotFound {
		err = d.create()
	}
	if err != nil {
		return nil, err
	}
	zone := &csi.Topology{Segments: map[string]string{zoneKey: d.Zone}}
	return &csi.CreateVolumeResponse{Volume: &csi.Volume{VolumeId: d.name, CapacityBytes: d.Size, AccessibleTopology: []*csi.Topology{zone}}}, nil
}

func (d *disk) create() error {
	if err := errors.Join(os.WriteFile(d.imagePath(), nil, 0o600), os.Truncate(d.imagePath(), d.Size)); err != nil {
		return err
	}
	options := []string{"-q", "-F", "-m0", "-T", "default"}
	if d.Type == "xfs" { // XFS substitutes for ext4, so it also gets a lost+found directory.
		prototype := d.imagePath() + ".root"
		defer os.Remove(prototype)
		if err := os.WriteFile(prototype, []byte("none\n0 0\nd--755 0 0\nlost+found d--700 0 0\n$\n$\n"), 0o600); err != nil {
			return err
		}
		options = []string{"-q", "-p", prototype}
	}
	if err := runCommand("mkfs."+d.Type, append(options, d.imagePath())...); err != nil {
		return errors.Join(err, os.Remove(d.imagePath()))
	}
	return d.save()
}

func (controller) DeleteVolume(_ context.Context, request *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	return &csi.DeleteVolumeResponse{}, ignoreNotFound(withDisk(request.VolumeId, func(d *disk) error {
		if d.Node != "" {
			return status.Errorf(codes.FailedPrecondition, "the disk is attached to %s", d.Node)
		}
		return errors.Join(os.Remove(d.metadataPath()), os.Remove(d.imagePath()))
	}))
}

func (controller) ControllerExpandVolume(_ context.Context, request *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	size, err := roundedSize(request.CapacityRange)
	if err != nil {
		return nil, err
	}
	response := &csi.ControllerExpandVolumeResponse{NodeExpansionRequired: true}
	return response, withDisk(request.VolumeId, func(d *disk) error {
		d.Size = max(d.Size, size)
		response.CapacityBytes = d.Size
		if err := os.Truncate(d.imagePath(), d.Size); err != nil {
			return err
		}
		return d.save()
	})
}
