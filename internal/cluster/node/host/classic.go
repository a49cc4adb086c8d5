package host

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// classicAttr emulates mount_setattr(2) with mount(2) for kernels before 5.12. mount(2) only
// changes mounts that are attached to a namespace, and a newly cloned tree is not. The tree must
// not be visible before it has its flags, so classicAttr attaches it in a temporary private
// namespace, sets the flags, and replaces the descriptor with a clone of the result.
func classicAttr(mount int, flags Flags) error {
	err := remount(mount, flags)
	if !errors.Is(err, unix.EINVAL) {
		return err
	}
	return inPrivateNamespace(func() error {
		err := unix.MoveMount(mount, "", unix.AT_FDCWD, "/", unix.MOVE_MOUNT_F_EMPTY_PATH)
		if err != nil {
			return fmt.Errorf("move_mount: %w", err)
		}
		if err := remount(mount, flags); err != nil {
			return err
		}
		tree, err := unix.OpenTree(mount, "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return fmt.Errorf("open_tree: %w", err)
		}
		defer unix.Close(tree)
		return unix.Dup3(tree, mount, unix.O_CLOEXEC)
	})
}

const noSymFollow = 0x2000 // ST_NOSYMFOLLOW of linux/statfs.h

// remount adds flags to a mount. It repeats the existing flags, which mount(2) would otherwise
// clear. It fails with EINVAL if the mount is not attached to a namespace.
func remount(mount int, flags Flags) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(mount, &fs); err != nil {
		return fmt.Errorf("read the mount flags: %w", err)
	}
	// These flags have the same values in mount(2), statfs(2) and mount_setattr(2).
	const same = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	all := uintptr(flags) | uintptr(fs.Flags)&same
	if fs.Flags&noSymFollow != 0 {
		all |= unix.MS_NOSYMFOLLOW
	}
	if err := unix.Mount("", fmt.Sprintf("/proc/self/fd/%d", mount), "", unix.MS_REMOUNT|unix.MS_BIND|all, ""); err != nil {
		return fmt.Errorf("remount: %w", err)
	}
	return nil
}

// inPrivateNamespace runs do on a thread with its own mount namespace. Unmounts propagate into the
// namespace, but its mounts are invisible elsewhere. The thread and the namespace are destroyed
// afterwards.
func inPrivateNamespace(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		if unix.Gettid() == unix.Getpid() {
			// Avoid the main thread: it never exits, and /proc/self shows its namespace.
			done <- inPrivateNamespace(do)
			runtime.UnlockOSThread()
			return
		}
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "")
		}
		if err != nil {
			done <- fmt.Errorf("create a private mount namespace: %w", err)
			return
		}
		done <- do()
	}()
	return <-done
}

// minKernel is the oldest supported kernel (docs/start/install.md). The newest system call without
// a fallback is openat2(2), added in 5.6.
const minKernel = "5.10"

// ErrOldKernel is wrapped by every error that is caused by a kernel that is too old.
var ErrOldKernel error = unix.ENOSYS

// Kernel returns an error if the running kernel lacks a required system call.
func Kernel() error {
	root, err := Root("/")
	if err != nil {
		return err
	}
	defer root.Close()
	d, err := root.Open(".")
	if err != nil {
		return err
	}
	return d.Close()
}

// explainENOSYS adds the running and required kernel versions to an ENOSYS error.
func explainENOSYS(err error) error {
	if !errors.Is(err, unix.ENOSYS) {
		return err
	}
	var name unix.Utsname
	_ = unix.Uname(&name) // uname(2) cannot fail here
	return fmt.Errorf("%w: the node's kernel is %s, and volumes need Linux %s or newer", err, unix.ByteSliceToString(name.Release[:]), minKernel)
}
