package block

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/meta"
)

const blockSize = 4096

// These device numbers are from Documentation/admin-guide/devices.txt.
const (
	loopMajor        = 7
	miscMajor        = 10
	loopControlMinor = 237
)

// openDirect opens a backing file. It never follows a symbolic link, because the directory is served by an
// untrusted tenant's sidecar.
func openDirect(path string, access int) (*os.File, error) {
	fd, err := unix.Open(path, access|unix.O_DIRECT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// openBacking opens the disk's backing file and extends it to at least size bytes.
func openBacking(target string, size int64) (*os.File, error) {
	path := filepath.Join(BackingDir(target), meta.DiskName)
	f, err := openDirect(path, unix.O_RDWR)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	switch size -= size % blockSize; {
	case err != nil:
	case !info.Mode().IsRegular():
		err = fmt.Errorf("%s is not a regular file", path)
	case info.Size() < size:
		err = f.Truncate(size)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// lock takes an exclusive lock on a disk's backing file. The lock lasts as long as the file is
// open, and a loop device keeps the file open.
func lock(backing *os.File) error {
	err := retry(unix.EWOULDBLOCK, 10*time.Second, func() error {
		return unix.Flock(int(backing.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	})
	if err != nil {
		return fmt.Errorf("%s is already attached to a loop device, and a second mount would corrupt it; "+
			"fix: restart the pod: %w", backing.Name(), err)
	}
	return nil
}

// retry repeats try for up to limit while it fails with the given error. It is for conditions that
// the kernel resolves in the background.
func retry(while error, limit time.Duration, try func() error) error {
	for deadline := time.Now().Add(limit); ; time.Sleep(5 * time.Millisecond) {
		if err := try(); !errors.Is(err, while) || time.Now().After(deadline) {
			return err
		}
	}
}

// attach attaches a loop device to the disk of target. The kernel detaches the device once it is
// neither open nor mounted.
func attach(target string, size int64) (device *os.File, err error) {
	backing, err := openBacking(target, size)
	if err != nil {
		return nil, err
	}
	defer backing.Close()
	if err := lock(backing); err != nil {
		return nil, err
	}
	if device, err = attachFile(backing, blockSize, unix.LO_FLAGS_AUTOCLEAR|unix.LO_FLAGS_DIRECT_IO); err != nil {
		return nil, err
	} else if err := checkSize(device, size); err != nil {
		return nil, errors.Join(err, device.Close())
	}
	return device, nil
}

// attachFile attaches a free loop device to a disk. The device is read-only if the file is.
func attachFile(backing *os.File, sectorBytes, flags uint32) (*os.File, error) {
	device, err := AttachLoop(backing, sectorBytes, flags)
	if err != nil {
		return nil, noLoop(err)
	}
	if err := enableFlushes(device); err != nil {
		return nil, errors.Join(err, device.Close())
	}
	tune(device)
	return device, nil
}

// AttachLoop attaches a free loop device to a file, and opens the device for reading. flags are the
// LO_FLAGS of loop(4).
func AttachLoop(backing *os.File, sectorBytes, flags uint32) (device *os.File, _ error) {
	control, err := openNode("loop-control", unix.S_IFCHR, unix.Mkdev(miscMajor, loopControlMinor))
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(backing.Fd()), Size: sectorBytes, Info: unix.LoopInfo64{Flags: flags}}
	err = retry(unix.EBUSY, 10*time.Second, func() error { // another process may take the free device first
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return err
		}
		if device, err = openLoop(fmt.Sprint("loop", n)); err != nil {
			return err
		}
		if err := configure(device, &config); err != nil {
			return errors.Join(err, device.Close())
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return device, nil
}

// checkSize returns an error if the device is larger than the volume's size, which protects the
// file system tools from a sidecar that reports an oversized disk. A size of 0 disables the check.
func checkSize(device *os.File, size int64) error {
	blocks, err := blocksOf(device)
	if err == nil && size > 0 && blocks > uint64(size)/blockSize {
		return fmt.Errorf("the disk has %d bytes, but the volume size is only %d; fix: increase the volume size",
			blocks*blockSize, size)
	}
	return err
}

// tune adjusts the device's queue for performance. The settings are optional, so errors are
// ignored.
func tune(device *os.File) {
	for _, setting := range [][2]string{
		{"max_sectors_kb", "1024"}, // one FUSE request and one chunk, which is written only once
		{"read_ahead_kb", "1024"},
		// Disable writeback throttling, which treats a read latency of 2 ms as congestion and
		// delays writes.
		{"wbt_lat_usec", "0"},
	} {
		_ = os.WriteFile(queueFile(device, setting[0]), []byte(setting[1]), 0)
	}
}

func queueFile(device *os.File, name string) string {
	return filepath.Join("/sys/block", filepath.Base(device.Name()), "queue", name)
}

// configure sets up the loop device through a second, writable descriptor. With a read-only
// descriptor, the device would become read-only.
func configure(device *os.File, config *unix.LoopConfig) error {
	f, err := os.OpenFile(device.Name(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlLoopConfigure(int(f.Fd()), config), f.Close())
}

func noLoop(err error) error {
	return fmt.Errorf("cannot get a loop device on this node, which mode block requires: %w; "+
		"fix: modprobe loop on the node (Linux 5.8 or newer), or use mode filesystem", err)
}

// enableFlushes resets a "write through" cache mode that an earlier user of the loop device may
// have left. In that mode the kernel drops all flushes, so fsync would not be durable.
func enableFlushes(device *os.File) error {
	const want = "write back\n"
	if readOnly, err := unix.IoctlGetUint32(int(device.Fd()), unix.BLKROGET); err != nil || readOnly != 0 {
		return err
	}
	path := queueFile(device, "write_cache")
	if have, err := os.ReadFile(path); err != nil || string(have) == want {
		return err
	}
	return os.WriteFile(path, []byte(want), 0)
}

func openLoop(name string) (*os.File, error) {
	number, err := os.ReadFile(filepath.Join("/sys/block", name, "dev"))
	if err != nil {
		return nil, err
	}
	var major, minor uint32
	if _, err := fmt.Sscanf(string(number), "%d:%d", &major, &minor); err != nil {
		return nil, fmt.Errorf("parse the device number of %s: %w", name, err)
	}
	return openNode(name, unix.S_IFBLK, unix.Mkdev(major, minor))
}

// openNode opens a device node and creates it if it is missing, because a container's /dev has only
// the devices that existed when the container started. The node is opened read-only, because some
// kernels do not mount a device that is open for writing.
func openNode(name string, kind uint32, number uint64) (*os.File, error) {
	path := "/dev/" + name
	if err := unix.Mknod(path, kind|0o600, int(number)); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, fmt.Errorf("mknod %s: %w", path, err)
	}
	return os.Open(path)
}

func blocksOf(device *os.File) (uint64, error) {
	size, err := device.Seek(0, io.SeekEnd)
	return uint64(size) / blockSize, err
}
