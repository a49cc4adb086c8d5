package block

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/fsgroup"
)

func (j job) format() error {
	fs, err := fileSystemOf(j.FSType)
	if err != nil {
		return err
	}
	if err := j.requireUnformatted(); err != nil {
		return err
	}
	device, err := attach(j.Target, j.Size)
	if err != nil {
		return err
	}
	defer device.Close()
	if err := fs.mkfs(device.Name()); err != nil {
		return err
	}
	// Make the root directory world-writable, like the emptyDir that the volume replaces.
	err = fs.mountDetached(device, func(root int) error { return unix.Fchmodat(root, ".", 0o777, 0) })
	return errors.Join(err, device.Sync())
}

// requireUnformatted returns an error unless the volume is marked as unformatted. The request
// itself cannot be trusted, because it may come from a sidecar that has since died.
func (j job) requireUnformatted() error {
	value := make([]byte, 64)
	n, err := unix.Getxattr(BackingDir(j.Target), meta.XattrDisk, value)
	if err != nil {
		return fmt.Errorf("check whether the volume is formatted: %w", err)
	}
	if have := string(value[:n]); have != meta.DiskUnformatted {
		return fmt.Errorf("the disk is already formatted as %q and is never formatted again", have)
	}
	return nil
}

func (j job) mount() error {
	fs, err := fileSystemOf(j.FSType)
	if err != nil {
		return err
	}
	m, err := mountOf(j.Target)
	if err != nil {
		return err
	}
	var device *os.File
	if m != nil {
		device, err = openLoop(filepath.Base(m.Source))
	} else {
		device, err = attach(j.Target, j.Size)
	}
	if err != nil {
		return err
	}
	defer device.Close()
	if m == nil {
		if err = fs.prepare(device); err == nil {
			err = fs.mount(device, j.Target)
		}
		if err != nil {
			return j.advise(fs, err)
		}
	}
	return ifMounted(j.Target, func(root *os.File) error {
		unbounded := limitDirty(root, j.Dirty)
		changed, err := fsgroup.Rule{GID: j.FSGroup, Policy: j.FSGroupPolicy}.Apply(int(root.Fd()))
		if changed && err == nil { // persist now: the sidecar requests this only once per pod
			err = syncfs(root)
		}
		if err != nil {
			return fmt.Errorf("fsGroup %d: %w", j.FSGroup, err)
		}
		if err := j.grow(fs, device, root); err != nil {
			return errorf(NotGrown, "cannot grow %s to %d bytes while it is mounted: %v; fix: restart the pod",
				fs.name, j.Size, err)
		}
		return withoutDirtyLimit(unbounded)
	})
}

func (j job) advise(fs fileSystem, err error) error {
	if !Is(err, Damaged) {
		return err
	}
	return fmt.Errorf("the %s file system is corrupt and was neither mounted nor reformatted; fix: if the volume's "+
		"state stays Damaged, see `remora check` and docs/use/block.md, then run `%s %s` and restart the pod: %w",
		fs.name, fs.repair, filepath.Join(BackingDir(j.Target), meta.DiskName), err)
}

// grow enlarges the backing file, then the loop device, then the file system. Each step is
// idempotent.
func (j job) grow(fs fileSystem, device, root *os.File) error {
	have, err := blocksOf(device)
	if err != nil {
		return err
	}
	want := max(have, uint64(j.Size)/blockSize)
	if have < want {
		backing, err := openBacking(j.Target, j.Size)
		if err != nil {
			return err
		}
		defer backing.Close()
		if err := unix.IoctlSetInt(int(device.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
			return fmt.Errorf("resize %s: %w", device.Name(), err)
		}
	}
	return fs.grow(device, root, want)
}

func (j job) unmount() error {
	m, err := mountOf(j.Target)
	if m == nil {
		return err
	}
	fs, err := fileSystemOf(m.FSType)
	if err == nil {
		err = ifMounted(j.Target, func(root *os.File) error {
			return errors.Join(thaw(root), syncfs(root), limitDirty(root, 0))
		})
	}
	if err != nil {
		return err
	}
	device, err := openLoop(filepath.Base(m.Source))
	if err != nil {
		return err
	}
	defer device.Close()
	if err := unix.Unmount(j.Target, unix.UMOUNT_NOFOLLOW); errors.Is(err, unix.EBUSY) {
		return errorf(Busy, "%s is in use", j.Target)
	} else if err != nil {
		return fmt.Errorf("unmount %s: %w", j.Target, err)
	}
	// The file system is still mounted in a container or as a subPath. Mount it at the target
	// again, so that it can be found later.
	if mountedElsewhere(device) {
		if err := fs.mount(device, j.Target); err != nil {
			return err
		}
		return errorf(Busy, "%s is also mounted elsewhere", j.Target)
	}
	return device.Sync()
}

func mountedElsewhere(device *os.File) bool {
	return nil != retry(unix.EBUSY, 500*time.Millisecond, func() error {
		f, err := os.OpenFile(device.Name(), os.O_RDONLY|os.O_EXCL, 0)
		if err != nil {
			return err
		}
		return f.Close()
	})
}

// check replays the journal by mounting the file system, and then runs the file system's check
// tool.
func (j job) check() error {
	fs, err := fileSystemOf(j.FSType)
	if err != nil {
		return err
	}
	device, err := attach(j.Target, 0)
	if err != nil {
		return err
	}
	defer device.Close()
	replayed := fs.mountDetached(device, func(int) error { return nil })
	if replayed != nil && !Is(replayed, Damaged) {
		return replayed
	}
	if err := AsError(errors.Join(replayed, asCorruption(fs.check.run(device.Name())))); err != nil {
		return &Error{err.Reason, strings.ReplaceAll(err.Message, device.Name(), meta.DiskName)}
	}
	return nil
}
