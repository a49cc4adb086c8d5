package block

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// sectorSize is the logical block size of a raw disk, which the images of virtual machines expect.
const sectorSize = 512

// runRaw runs an operation on a raw disk. Whatever a sidecar requests, none interprets the disk's content.
func (j job) runRaw() error {
	switch j.Op {
	case opAttach:
		return j.attachRaw()
	case Mount:
		return j.withDevice(j.expose)
	case Sync, Unmount:
		return j.withDevice((*os.File).Sync)
	case opClean:
		return j.withDevice(requireClean)
	}
	return fmt.Errorf("operation %q does not apply to a raw disk; allowed: mount, sync, unmount", j.Op)
}

func (j job) withDevice(work func(device *os.File) error) error {
	device, err := os.Open(j.Target)
	if err != nil {
		return err
	}
	defer device.Close()
	return work(device)
}

func requireClean(device *os.File) error {
	var pages unix.Cachestat_t
	if err := unix.Cachestat(uint(device.Fd()), &unix.CachestatRange{}, &pages, 0); err != nil {
		return os.NewSyscallError("cachestat", err)
	} else if n := pages.Dirty + pages.Writeback; n > 0 {
		return fmt.Errorf("%d pages are not written back", n)
	}
	return nil
}

func (j job) openRawBacking() (_ *os.File, readOnly bool, _ error) {
	m, err := backingMount(j.Target)
	if err != nil {
		return nil, false, err
	}
	access := unix.O_RDWR
	if readOnly = strings.HasPrefix(m.Options, "ro"); readOnly {
		access = unix.O_RDONLY
	}
	f, err := openDirect(filepath.Join(m.Mountpoint, rawName(m)), access)
	return f, readOnly, err
}

func (j job) attachRaw() error {
	backing, _, err := j.openRawBacking()
	if err != nil {
		return err
	}
	defer backing.Close()
	device, err := attachFile(backing, sectorSize, unix.LO_FLAGS_DIRECT_IO)
	if err != nil {
		return err
	}
	defer device.Close()
	return bindNode(device, j.Target)
}

// bindNode mounts a private node of a device at target. A container's node gets the same mode, and fsGroup does
// not apply to devices, so all users have access. Only root can enter the directory of target.
func bindNode(device *os.File, target string) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(device.Fd()), &st); err != nil {
		return fmt.Errorf("stat %s: %w", device.Name(), err)
	}
	dir, err := os.MkdirTemp("/dev", "remora-")
	if err != nil {
		return err
	}
	defer os.Remove(dir)
	// The kubelet's directory may be mounted with nodev.
	if err := unix.Mount("remora-device", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NOEXEC, "size=4k,mode=700"); err != nil {
		return fmt.Errorf("mount a tmpfs for the device node: %w", err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	node := filepath.Join(dir, filepath.Base(device.Name()))
	if err := errors.Join(unix.Mknod(node, unix.S_IFBLK, int(st.Rdev)), os.Chmod(node, 0o666)); err != nil {
		return fmt.Errorf("create the device node: %w", err)
	}
	return bind(node, target)
}

// expose gives the device the size of its file, which the sidecar has extended.
func (j job) expose(device *os.File) error {
	backing, readOnly, err := j.openRawBacking()
	if err != nil {
		return err
	}
	defer backing.Close()
	want := max(uint64(j.Size)/blockSize, 1)
	if readOnly { // it may show a snapshot, which keeps its own size
		want, err = 1, unix.Statx(int(backing.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_SIZE, new(unix.Statx_t))
	} else { // the kernel ignores the size in the reply to a stat that overlaps a write
		err = backing.Truncate(j.Size)
	}
	if err == nil {
		err = unix.IoctlSetInt(int(device.Fd()), unix.LOOP_SET_CAPACITY, 0)
	}
	if err != nil {
		return fmt.Errorf("resize the device: %w", err)
	}
	if have, err := blocksOf(device); err != nil || have < want {
		return errors.Join(fmt.Errorf("the device has %d bytes instead of %d", have*blockSize, j.Size), err)
	}
	return withoutDirtyLimit(limitDirty(device, j.Dirty))
}
