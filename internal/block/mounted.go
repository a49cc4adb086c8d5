package block

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"time"
	"unsafe"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// These ioctl numbers are from linux/fs.h. ext4 and XFS use the same number for shutdown.
const (
	ioctlFreeze     = 0xc0045877
	ioctlThaw       = 0xc0045878
	ioctlTrim       = 0xc0185879
	ioctlShutdown   = 0x8004587d
	shutdownNoFlush = 2
)

// placeholder is the source name of the read-only mount that lies at the target, underneath the
// disk's mount.
const placeholder = "remora-placeholder"

func ioctl[T any](f *os.File, request uintptr, arg *T) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(arg))); errno != 0 {
		return errno
	}
	return nil
}

func mountsAt(target string) ([]*mountinfo.Info, error) {
	return mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != target, false })
}

// mountOf returns the loop device mount at target, or nil if there is none.
func mountOf(target string) (*mountinfo.Info, error) {
	mounts, err := mountsAt(target)
	for _, m := range mounts {
		if m.Major == loopMajor {
			return m, nil
		}
	}
	return nil, err
}

// ifMounted calls work with the root directory of the disk's file system, if it is mounted. It
// verifies the device first, so that work never freezes or shuts down one of the node's own file
// systems.
func ifMounted(target string, work func(root *os.File) error) error {
	m, err := mountOf(target)
	if m == nil {
		return err
	}
	root, err := os.OpenFile(target, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(root.Fd()), &st); err != nil {
		return fmt.Errorf("stat %s: %w", target, err)
	}
	if st.Dev != unix.Mkdev(loopMajor, uint32(m.Minor)) {
		return fmt.Errorf("%s is no longer a mount of %s", target, m.Source)
	}
	return work(root)
}

func syncfs(root *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(root.Fd()))) }

func trim(root *os.File) error {
	all := struct{ start, length, least uint64 }{length: math.MaxUint64}
	return os.NewSyscallError("trim", ioctl(root, ioctlTrim, &all))
}

func thaw(root *os.File) error {
	// EINVAL means that the file system is not frozen
	if err := ioctl(root, ioctlThaw, new(int32)); !errors.Is(err, unix.EINVAL) {
		return os.NewSyscallError("thaw", err)
	}
	return nil
}

// freezeLimit is the longest that applications stay blocked if no Thaw arrives.
const freezeLimit = 30 * time.Second

// freeze keeps the file system frozen until the input is closed, which also happens when the holder
// dies.
func freeze(target string, input io.Reader, frozen func() error) error {
	if m, err := mountOf(target); m == nil {
		return errors.Join(errors.New("freeze: the disk is not mounted"), err)
	}
	signal.Ignore(unix.SIGPIPE, unix.SIGHUP, unix.SIGINT, unix.SIGTERM)
	return ifMounted(target, func(root *os.File) (err error) {
		if err := syncfs(root); err != nil { // flush most of the data before applications are blocked
			return err
		}
		switch err := ioctl(root, ioctlFreeze, new(int32)); {
		case errors.Is(err, unix.EBUSY): // already frozen with fsfreeze, whose caller will thaw it
			return frozen()
		case err != nil:
			return os.NewSyscallError("freeze", err)
		}
		defer func() { err = errors.Join(err, thaw(root)) }()
		if err := frozen(); err != nil {
			return err
		}
		ended := make(chan error, 1)
		go func() { // ends at the latest when the helper process exits
			_, err := io.Copy(io.Discard, input)
			ended <- err
		}()
		select {
		case err := <-ended:
			return err
		case <-time.After(freezeLimit):
			return fmt.Errorf("the file system was thawed early: the freeze timed out after %v", freezeLimit)
		}
	})
}

// Shutdown makes all I/O on the file system at target fail immediately. Otherwise, applications
// would keep writing to its cache until the next journal commit. The FUSE connection must have been
// aborted, so that nothing here can block.
func Shutdown(target string) {
	// An error means that the file system has already shut itself down.
	_ = ifMounted(target, func(root *os.File) error {
		lifted := limitDirty(root, 0)
		return errors.Join(lifted, ioctl(root, ioctlShutdown, new(uint32(shutdownNoFlush))), thaw(root))
	})
}

// Clear calls Shutdown and removes all mounts at target.
func Clear(target string) error {
	Shutdown(target)
	err := unmountAll(target)
	// In privileged mode this fails, because the directory is in a read-only mount. It disappears
	// with that mount.
	_ = unix.Rmdir(BackingDir(target))
	return err
}

func unmountAll(target string) error {
	mounts, err := mountsAt(target)
	for range mounts {
		if err := unix.Unmount(target, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", target, err)
		}
	}
	return err
}
