package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// shifted is the offset between the user IDs stored in a volume and the host IDs of a pod with
// hostUsers: false.
const shifted = 100_000

// useIDMapped is a worker with two arguments: a directory in a volume, and an empty directory
// outside the volume. It creates an ID-mapped mount of the first directory on the second, as for a
// pod with hostUsers: false. File owners must be correct in both views, whichever view creates or
// changes a file.
func useIDMapped(args []string) error {
	plain, mapped := args[0], args[1]
	tree, err := mapIDs(plain)
	if err != nil {
		return err
	}
	if err := unix.MoveMount(tree, "", unix.AT_FDCWD, mapped, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return os.NewSyscallError("move_mount", err)
	}
	runtime.LockOSThread() // fsuid and fsgid are per thread
	err = errors.Join(
		os.Chmod(plain, 0o777),
		write(filepath.Join(plain, "root"), ""), owned(plain, "root", 0, 0), owned(mapped, "root", shifted, shifted),
		asUser(shifted+5, func() error { return write(filepath.Join(mapped, "user"), "") }), owned(plain, "user", 5, 5), owned(mapped, "user", shifted+5, shifted+5),
		os.Chown(filepath.Join(mapped, "user"), shifted+6, shifted+7), owned(plain, "user", 6, 7),
		os.Chown(filepath.Join(plain, "user"), 8, 9), owned(mapped, "user", shifted+8, shifted+9),
		asUser(shifted+5, func() error { return os.Mkdir(filepath.Join(mapped, "dir"), 0o700) }), owned(plain, "dir", 5, 5),
		asUser(shifted+5, func() error {
			return unix.Renameat2(unix.AT_FDCWD, filepath.Join(mapped, "dir"), unix.AT_FDCWD, filepath.Join(mapped, "moved"), unix.RENAME_WHITEOUT)
		}), owned(plain, "dir", 5, 5), owned(plain, "moved", 5, 5),
		wantErr(asUser(5, func() error { return write(filepath.Join(mapped, "nobody"), "") }), syscall.EOVERFLOW, "create as a user outside the ID mapping"),
	)
	return errors.Join(err, os.NewSyscallError("umount", unix.Unmount(mapped, unix.MNT_DETACH)))
}

// mapIDs returns a detached mount of dir that adds shifted to every user and group ID.
func mapIDs(dir string) (int, error) {
	ids := []syscall.SysProcIDMap{{HostID: shifted, Size: 65536}}
	holder := exec.Command("cat") // keeps the user namespace alive until its stdin is closed
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	stdin, err := holder.StdinPipe()
	if err != nil {
		return -1, err
	}
	if err := holder.Start(); err != nil {
		return -1, err
	}
	defer func() { _ = errors.Join(stdin.Close(), holder.Wait()) }()
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", holder.Process.Pid))
	if err != nil {
		return -1, err
	}
	defer func() { _ = ns.Close() }()
	tree, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return -1, os.NewSyscallError("open_tree", err)
	}
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns.Fd())})
	return tree, os.NewSyscallError("mount_setattr", err)
}

// asUser calls do with the thread's fsuid and fsgid set to id.
func asUser(id int, do func() error) error {
	if err := errors.Join(unix.Setfsgid(id), unix.Setfsuid(id)); err != nil {
		return err
	}
	return errors.Join(do(), unix.Setfsuid(0), unix.Setfsgid(0))
}

func owned(dir, name string, uid, gid uint32) error {
	var st unix.Stat_t
	path := filepath.Join(dir, name)
	err := unix.Lstat(path, &st)
	return errors.Join(err, check(st.Uid == uid && st.Gid == gid, "%s belongs to %d:%d, want %d:%d", path, st.Uid, st.Gid, uid, gid))
}
