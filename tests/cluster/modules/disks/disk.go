package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A disk is a sparse file NAME.img with metadata in NAME.json. The node that it is attached to creates a loop device for it,
// which the kernel removes after the last unmount.
type disk struct {
	name           string
	Zone           string
	Type           string // the filesystem type
	Size           int64
	FilesystemSize int64  // less than Size while an expansion is pending
	Node           string // the node that the disk is attached to, if any
	Frozen         bool
}

func (d *disk) imagePath() string    { return filepath.Join(dir, d.name+".img") }
func (d *disk) metadataPath() string { return filepath.Join(dir, d.name+".json") }

func (d *disk) save() error {
	text, _ := json.Marshal(d)
	if err := os.WriteFile(d.metadataPath()+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(d.metadataPath()+".new", d.metadataPath())
}

// withDisk loads a disk and calls do, under a lock that excludes other processes.
func withDisk(name string, do func(*disk) error) error {
	d := &disk{name: filepath.Base(name)}
	missing := func(err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return status.Errorf(codes.NotFound, "disk %s does not exist", name)
		}
		return err
	}
	lock, err := os.Open(d.imagePath())
	if err != nil {
		return missing(err)
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	text, err := os.ReadFile(d.metadataPath())
	if err != nil {
		return missing(err)
	}
	if err := json.Unmarshal(text, d); err != nil {
		return err
	}
	return do(d)
}

func forEachDisk(do func(*disk) error) (err error) {
	records, _ := filepath.Glob(filepath.Join(dir, "*.json"))
	for _, record := range records {
		err = errors.Join(err, ignoreNotFound(withDisk(strings.TrimSuffix(record, ".json"), do)))
	}
	return err
}

func ignoreNotFound(err error) error {
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}

func runCommand(name string, args ...string) error {
	if output, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, strings.TrimSpace(string(output)))
	}
	return nil
}

// loopDevices returns the paths of the disk's devices, of which at most one is not fenced. It compares only the name of the
// backing file, because the path differs between mount namespaces.
func (d *disk) loopDevices() (paths []string) {
	entries, _ := filepath.Glob("/sys/block/loop*/loop")
	for _, entry := range entries {
		file, _ := os.ReadFile(entry + "/backing_file")
		if strings.HasSuffix(string(file), "/"+d.name+".img\n") {
			paths = append(paths, "/dev/"+filepath.Base(filepath.Dir(entry)))
		}
	}
	return paths
}

// device opens the device that is not fenced, or returns nil.
func (d *disk) device() *os.File {
	var image unix.Stat_t
	_ = unix.Stat(d.imagePath(), &image)
	for _, path := range d.loopDevices() {
		device, err := os.Open(path)
		if err != nil {
			continue
		}
		// The device may have been reused for another file before it was opened.
		if info, err := unix.IoctlLoopGetStatus64(int(device.Fd())); err == nil && info.Inode == image.Ino && info.Offset == 0 {
			return device
		}
		device.Close()
	}
	return nil
}

// createDevice creates a loop device, which exists while it is open or mounted.
func (d *disk) createDevice() (*os.File, error) {
	if err := d.fence(); err != nil {
		return nil, err
	}
	image, err := os.OpenFile(d.imagePath(), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	for try := 0; ; try++ {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		device, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
			return device, nil
		}
		device.Close()
		if err != unix.EBUSY || try == 20 { // EBUSY means that another node took the device first.
			return nil, err
		}
	}
}

// fence moves the device's offset beyond the end of the file. Its mounts get permanent I/O errors and lose unsynced writes.
func (d *disk) fence() error {
	// Thaw first, because XFS cannot be thawed once it has lost its device, and its writers would hang until the machine restarts.
	if err := d.thaw(); err != nil {
		return err
	}
	device := d.device()
	if device == nil {
		return nil
	}
	defer device.Close()
	return unix.IoctlLoopSetStatus64(int(device.Fd()), &unix.LoopInfo64{Offset: 1 << 60, Flags: unix.LO_FLAGS_AUTOCLEAR})
}

const (
	ioctlFreeze = 0xc0045877
	ioctlThaw   = 0xc0045878
)

var errUnmounted = errors.New("the disk is not mounted")

func (d *disk) freeze() error {
	if d.Frozen {
		return nil
	}
	d.Frozen = true
	if err := d.save(); err != nil { // Save first, so that a crash cannot leave a frozen disk unrecorded.
		return err
	}
	err := d.ioctl(ioctlFreeze)
	if err != nil {
		d.Frozen = false
		return errors.Join(err, d.save())
	}
	return nil
}

func (d *disk) thaw() error {
	if !d.Frozen {
		return nil
	}
	if err := d.ioctl(ioctlThaw); err != nil && err != errUnmounted && err != unix.EINVAL {
		return err
	}
	d.Frozen = false
	return d.save()
}

// ioctl sends a request to the filesystem through a detached mount, which works whichever node has mounted the disk.
func (d *disk) ioctl(request uint) error {
	device := d.device()
	if device == nil {
		return errUnmounted
	}
	defer device.Close()
	config, err := unix.Fsopen(d.Type, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(config)
	if err := errors.Join(unix.FsconfigSetString(config, "source", device.Name()), unix.FsconfigCreate(config)); err != nil {
		return err
	}
	mount, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(mount)
	root, err := unix.Openat(mount, ".", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	return unix.IoctlSetInt(root, request, 0)
}
