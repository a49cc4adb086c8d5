package host

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// classicAttr is mount_setattr(2) for kernels before 5.12, by mount(2). That changes mounts of a namespace only, and a tree that was just
// cloned is in none. Nobody may see the tree before it has its flags: so it gets them in a namespace that one thread has for a moment, and the
// descriptor then stands for a clone of it, which has them too.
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

// remount adds flags to those that the mount has; mount(2) would take away what it is not told. EINVAL if the mount is in no namespace.
func remount(mount int, flags Flags) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(mount, &fs); err != nil {
		return fmt.Errorf("read the mount flags: %w", err)
	}
	const same = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC // the numbers of statfs(2) and mount_setattr(2), too
	all := uintptr(flags) | uintptr(fs.Flags)&same
	if fs.Flags&noSymFollow != 0 {
		all |= unix.MS_NOSYMFOLLOW
	}
	if err := unix.Mount("", fmt.Sprintf("/proc/self/fd/%d", mount), "", unix.MS_REMOUNT|unix.MS_BIND|all, ""); err != nil {
		return fmt.Errorf("remount: %w", err)
	}
	return nil
}

// aside runs do on a thread that has a mount namespace of its own: unmounts reach it, and nothing that is mounted there is seen elsewhere.
// Thread and namespace end with it.
func inPrivateNamespace(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // and no unlocking: so the thread ends
		if unix.Gettid() == unix.Getpid() {
			// /proc/self shows the namespace of the first thread, which never ends.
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

// oldest is the oldest kernel that volumes of pods work on (docs/requirements.md). openat2(2) came with 5.6, the last of the calls that
// nothing else here can do.
const minKernel = "5.10"

// ErrOldKernel is in the chain of every error that comes from a kernel which is too old.
var ErrOldKernel error = unix.ENOSYS

// Kernel tells whether this one has what nothing else can do.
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

// missing explains the error of a system call that the kernel does not have.
func explainENOSYS(err error) error {
	if !errors.Is(err, unix.ENOSYS) {
		return err
	}
	var name unix.Utsname
	_ = unix.Uname(&name) // nothing to fail
	return fmt.Errorf("%w: the node's kernel is %s, and volumes need Linux %s or newer", err, unix.ByteSliceToString(name.Release[:]), minKernel)
}
