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

// Requests of linux/fs.h. ext4 and XFS share the one for a shutdown.
const (
	ioctlFreeze     = 0xc0045877
	ioctlThaw       = 0xc0045878
	ioctlTrim       = 0xc0185879
	ioctlShutdown   = 0x8004587d
	shutdownNoFlush = 2
)

// placeholder is the source of the mount that covers a target below the disk's.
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

// mountOf is the disk's mount at target; nil if there is none.
func mountOf(target string) (*mountinfo.Info, error) {
	mounts, err := mountsAt(target)
	for _, m := range mounts {
		if m.Major == loopMajor {
			return m, nil
		}
	}
	return nil, err
}

// ifMounted calls work with the root directory of the disk's file system, and never with one of the node's own,
// which it would freeze or shut down.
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
	if err := ioctl(root, ioctlThaw, new(int32)); !errors.Is(err, unix.EINVAL) { // not frozen
		return os.NewSyscallError("thaw", err)
	}
	return nil
}

// freezeLimit is how long programs wait for a Thaw that does not come.
const freezeLimit = 30 * time.Second

// freeze keeps the file system frozen until the input ends, which it also does with the holder's death.
func freeze(target string, input io.Reader, frozen func() error) error {
	if m, err := mountOf(target); m == nil {
		return errors.Join(errors.New("freeze: the disk is not mounted"), err)
	}
	signal.Ignore(unix.SIGPIPE, unix.SIGHUP, unix.SIGINT, unix.SIGTERM)
	return ifMounted(target, func(root *os.File) (err error) {
		if err := syncfs(root); err != nil { // most of the work, while programs go on
			return err
		}
		switch err := ioctl(root, ioctlFreeze, new(int32)); {
		case errors.Is(err, unix.EBUSY): // by fsfreeze: who did that thaws it
			return frozen()
		case err != nil:
			return os.NewSyscallError("freeze", err)
		}
		defer func() { err = errors.Join(err, thaw(root)) }()
		if err := frozen(); err != nil {
			return err
		}
		ended := make(chan error, 1)
		go func() { // ends with the process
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

// Shutdown makes the file system at target fail at once; else programs would write to its cache until the next
// commit of its journal. The FUSE connection must have been aborted: then nothing here can wait.
func Shutdown(target string) {
	// An error means that it has shut itself down.
	_ = ifMounted(target, func(root *os.File) error {
		lifted := limitDirty(root, 0)
		return errors.Join(lifted, ioctl(root, ioctlShutdown, new(uint32(shutdownNoFlush))), thaw(root))
	})
}

// Clear is Shutdown, and removes the mounts at target.
func Clear(target string) error {
	Shutdown(target)
	mounts, err := mountsAt(target)
	for range mounts {
		if err := unix.Unmount(target, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", target, err)
		}
	}
	_ = unix.Rmdir(BackingDir(target)) // in privileged mode it is in a read-only mount, and goes with that
	return err
}
