package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/client-go/kubernetes"
)

// node serves one kubelet, in that kubelet's mount namespace.
type node struct {
	csi.UnimplementedNodeServer
	name string
	api  kubernetes.Interface
}

var errFrozen = status.Error(codes.Unavailable, "the disk is not responding")

func (n node) NodeGetInfo(ctx context.Context, _ *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	// A new kubelet can ask before it has created its Node, and Kubernetes 1.33 does not ask again after an error.
	zone, err := zoneOf(ctx, n.api, n.name)
	for err != nil && ctx.Err() == nil {
		time.Sleep(250 * time.Millisecond)
		zone, err = zoneOf(ctx, n.api, n.name)
	}
	return &csi.NodeGetInfoResponse{NodeId: n.name, AccessibleTopology: &csi.Topology{Segments: map[string]string{zoneKey: zone}}}, err
}

func (node) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	response := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		csi.NodeServiceCapability_RPC_EXPAND_VOLUME,
		csi.NodeServiceCapability_RPC_GET_VOLUME_STATS,
	} {
		rpc := &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}}
		response.Capabilities = append(response.Capabilities, &csi.NodeServiceCapability{Type: rpc})
	}
	return response, nil
}

// withAttachedDisk is like withDisk, but fails unless the disk is attached to this node.
func (n node) withAttachedDisk(name string, do func(*disk) error) error {
	return withDisk(name, func(d *disk) error {
		if d.Node != n.name {
			return status.Errorf(codes.Internal, "the disk is not attached to %s", n.name)
		}
		return do(d)
	})
}

// mountedAt reports whether the disk is mounted at path through a device that is not fenced.
func (d *disk) mountedAt(path string) bool {
	device := d.device()
	if device == nil {
		return false
	}
	defer device.Close()
	var mountPoint, block unix.Stat_t
	return unix.Stat(path, &mountPoint) == nil && unix.Fstat(int(device.Fd()), &block) == nil && mountPoint.Dev == block.Rdev
}

func unmount(path string) error {
	if err := unix.Unmount(path, 0); err != nil && err != unix.EINVAL && err != unix.ENOENT {
		return &fs.PathError{Op: "unmount", Path: path, Err: err}
	}
	return nil
}

// stage mounts the disk on the node, and replaces any broken mount.
func (d *disk) stage(path string, options []string) error {
	if d.mountedAt(path) {
		return nil
	}
	if err := unmount(path); err != nil {
		return err
	}
	device, err := d.createDevice()
	if err != nil {
		return err
	}
	defer device.Close()
	if d.Type == "xfs" {
		options = append(options, "nouuid") // a fenced node may still have it mounted, in the same kernel
	} else if d.FilesystemSize < d.Size {
		var exit *exec.ExitError
		if err := runCommand("e2fsck", "-fp", device.Name()); err != nil && !(errors.As(err, &exit) && exit.ExitCode() == 1) { // Status 1 means that errors were corrected.
			return err
		}
		if err := d.grow("resize2fs", device.Name()); err != nil {
			return err
		}
	}
	return runCommand("mount", "-t", d.Type, "-o", strings.Join(append(options, "rw"), ","), device.Name(), path)
}

func (d *disk) grow(binary, target string) error {
	if err := runCommand(binary, target); err != nil {
		return err
	}
	d.FilesystemSize = d.Size
	return d.save()
}

func (n node) NodeStageVolume(_ context.Context, request *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	return &csi.NodeStageVolumeResponse{}, n.withAttachedDisk(request.VolumeId, func(d *disk) error {
		return d.stage(request.StagingTargetPath, request.VolumeCapability.GetMount().GetMountFlags())
	})
}

func (node) NodeUnstageVolume(_ context.Context, request *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	path := request.StagingTargetPath
	err := withDisk(request.VolumeId, func(d *disk) error {
		if d.mountedAt(path) {
			if d.Frozen {
				return errFrozen
			}
			// Unmounting does not flush if a node that booted later has a copy of the mount in its namespace.
			_ = runCommand("sync", "--file-system", path)
		}
		return unmount(path)
	})
	if status.Code(err) == codes.NotFound {
		err = unmount(path)
	}
	return &csi.NodeUnstageVolumeResponse{}, err
}

func (n node) NodePublishVolume(_ context.Context, request *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	return &csi.NodePublishVolumeResponse{}, n.withAttachedDisk(request.VolumeId, func(d *disk) error {
		if err := d.stage(request.StagingTargetPath, request.VolumeCapability.GetMount().GetMountFlags()); err != nil || d.mountedAt(request.TargetPath) {
			return err
		}
		if err := errors.Join(unmount(request.TargetPath), os.MkdirAll(request.TargetPath, 0o750)); err != nil {
			return err
		}
		options := "bind"
		if request.Readonly {
			options += ",ro"
		}
		return runCommand("mount", "-o", options, request.StagingTargetPath, request.TargetPath)
	})
}

func (node) NodeUnpublishVolume(_ context.Context, request *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	err := unmount(request.TargetPath)
	if err == nil {
		if err = os.Remove(request.TargetPath); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	return &csi.NodeUnpublishVolumeResponse{}, err
}

func (n node) NodeExpandVolume(_ context.Context, request *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	response := &csi.NodeExpandVolumeResponse{}
	return response, n.withAttachedDisk(request.VolumeId, func(d *disk) error {
		if response.CapacityBytes = d.Size; d.FilesystemSize == d.Size {
			return nil
		}
		device := d.device()
		if device == nil {
			return errUnmounted
		}
		defer device.Close()
		if d.Frozen {
			return errFrozen
		}
		if err := unix.IoctlSetInt(int(device.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
			return err
		}
		if d.Type == "xfs" {
			return d.grow("xfs_growfs", request.StagingTargetPath)
		}
		if capable, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0); capable == 0 {
			// This code makes the kubelet wait for the next mount.
			return status.Error(codes.FailedPrecondition, "without CAP_SYS_RESOURCE, ext4 grows only while it is not mounted")
		}
		return d.grow("resize2fs", device.Name())
	})
}

func (node) NodeGetVolumeStats(_ context.Context, request *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(request.VolumePath, &s); err != nil {
		return nil, err
	}
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{
		{Unit: csi.VolumeUsage_BYTES, Total: int64(s.Blocks) * s.Bsize, Available: int64(s.Bavail) * s.Bsize, Used: int64(s.Blocks-s.Bfree) * s.Bsize},
		{Unit: csi.VolumeUsage_INODES, Total: int64(s.Files), Available: int64(s.Ffree), Used: int64(s.Files - s.Ffree)},
	}}, nil
}
