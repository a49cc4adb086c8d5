package block

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// The target of a raw disk is a file, on which a node of the loop device is bind-mounted. The kubelet needs
// the device before the sidecar starts, and keeps it open, so it can never be replaced:
//
//  1. OpenRaw attaches the device while its file is still empty. Nothing can block on reading it.
//  2. Mount gives the device its size, and later grows it.
//  3. Sync and Unmount write its page cache back. The last close would do that too late.
//  4. ClearRaw detaches the device when no target has it any more.
//
// The file has the number of the FUSE connection in its name. The device keeps that number from being reused,
// so the name identifies the device without any saved state.

// ErrNotExposed is returned by ShareRaw until the device has its size.
var ErrNotExposed = errors.New("the device does not have its size yet")

// OpenRaw publishes an empty loop device at target. The FUSE mount at BackingDir(target) must be served,
// and have the same empty file under every name. The caller must close the Disk even after an error.
func OpenRaw(target, volume string, log *slog.Logger) (*Disk, error) {
	d := AdoptRaw(target, volume, log)
	return d, d.run(Request{Op: opAttach})
}

// AdoptRaw takes over the device that a previous holder left at target.
func AdoptRaw(target, volume string, log *slog.Logger) *Disk {
	d := idleDisk(target, volume, log)
	d.raw = true
	return d
}

// Raw reports whether the pod gets the device itself.
func (d *Disk) Raw() bool { return d.raw }

// Clean reports whether this is a raw disk that is known to have nothing to write back. It needs no sidecar,
// and is always false before Linux 6.5.
func (d *Disk) Clean(ctx context.Context) bool {
	return d.raw && d.inTurn(ctx, func() error { return d.run(Request{Op: opClean}) }) == nil
}

// IsRaw reports whether a raw disk is mounted at target, completely or in part.
func IsRaw(target string) bool {
	if _, err := backingMount(target); err != nil { // target may be an unserved FUSE mount
		return false
	}
	info, err := os.Lstat(target)
	return err == nil && !info.IsDir()
}

func backingMount(target string) (*mountinfo.Info, error) {
	mounts, err := mountsAt(BackingDir(target))
	if len(mounts) == 0 {
		return nil, errors.Join(fmt.Errorf("nothing is mounted at %s", BackingDir(target)), err)
	}
	return mounts[len(mounts)-1], nil
}

func rawName(backing *mountinfo.Info) string { return fmt.Sprint("remora-raw-", backing.Minor) }

// rawDevice returns the sysfs directory of the device at the target of a raw disk, or "".
func rawDevice(target string) string {
	var st unix.Stat_t
	if unix.Lstat(target, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return ""
	}
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev))
}

// RawSize returns the size of the raw disk at target, in bytes, without opening it.
func RawSize(target string) (int64, error) {
	device := rawDevice(target)
	if device == "" {
		return 0, fmt.Errorf("%s is not a block device", target)
	}
	text, err := os.ReadFile(filepath.Join(device, "size"))
	if err != nil {
		return 0, err
	}
	sectors, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return sectors * sectorSize, err
}

// Holders returns the devices that the node has built on the raw disk at target, such as the logical volumes
// of a guest.
func Holders(target string) (names []string) {
	if device := rawDevice(target); device != "" {
		entries, _ := os.ReadDir(filepath.Join(device, "holders")) // the device may have been removed
		for _, e := range entries {
			names = append(names, e.Name())
		}
	}
	return names
}

// ShareRaw is Share for a raw disk. Both targets must be in one directory.
func ShareRaw(from, to string) error {
	if size, err := RawSize(from); size == 0 {
		return errors.Join(ErrNotExposed, err)
	}
	if err := shareBacking(from, to); err != nil {
		return err
	}
	return bind(from, to)
}

// ClearRaw removes the mounts of a raw disk at one target. If that is its last target, the FUSE connection must
// have been aborted, and ClearRaw detaches the device. It can be repeated after a crash.
func ClearRaw(target string) error {
	dir, err := os.Open(filepath.Dir(target))
	if err != nil {
		return err
	}
	defer dir.Close()
	// Two targets that are cleared at once would each leave the device to the other.
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", dir.Name(), err)
	}
	backing, err := backingMount(target)
	if err = errors.Join(err, unmountAll(target)); err != nil {
		return err
	}
	others, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return m.Major != backing.Major || m.Minor != backing.Minor || m.Mountpoint == backing.Mountpoint ||
			filepath.Dir(m.Mountpoint) != dir.Name(), false
	})
	if err == nil && len(others) == 0 {
		err = detachNamed(rawName(backing))
	}
	if err != nil {
		return err
	}
	return unmountAll(backing.Mountpoint)
}

// detachNamed detaches the loop device whose file has the given name. The kernel delays that while the device
// is open.
func detachNamed(name string) error {
	devices, _ := filepath.Glob("/sys/block/loop*") // the pattern is valid
	for _, dir := range devices {
		if filepath.Base(backingFile(dir)) != name {
			continue
		}
		device, err := openLoop(filepath.Base(dir))
		if errors.Is(err, unix.ENXIO) { // the kernel is detaching it
			continue
		} else if err != nil {
			return err
		}
		if filepath.Base(backingFile(dir)) == name { // an open device cannot be reused
			err = errors.Join(limitDirty(device, 0), unix.IoctlSetInt(int(device.Fd()), unix.LOOP_CLR_FD, 0))
		}
		if err = errors.Join(err, device.Close()); err != nil {
			return fmt.Errorf("detach %s: %w", device.Name(), err)
		}
	}
	return nil
}

// backingFile returns the path of a loop device's file, or "" if it has none. device is its sysfs directory.
func backingFile(device string) string {
	text, _ := os.ReadFile(filepath.Join(device, "loop", "backing_file"))
	return strings.TrimSuffix(strings.TrimSpace(string(text)), " (deleted)")
}
