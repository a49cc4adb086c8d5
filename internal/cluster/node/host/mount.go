package host

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Flags are the attributes of a mount that is created for a pod.
type Flags uint64

// The supported mount flags.
const (
	NoSUID   Flags = unix.MOUNT_ATTR_NOSUID
	NoDev    Flags = unix.MOUNT_ATTR_NODEV
	NoExec   Flags = unix.MOUNT_ATTR_NOEXEC
	ReadOnly Flags = unix.MOUNT_ATTR_RDONLY
)

// Bind bind-mounts src at dst. Both are open directories, so no path is resolved again.
func Bind(src, dst *Dir, flags Flags) error {
	tree, err := unix.OpenTree(src.fd(), "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("bind %s: open_tree: %w", src.path, explainENOSYS(err))
	}
	defer unix.Close(tree)
	if err := setAttr(tree, flags); err != nil {
		return fmt.Errorf("bind %s: %w", src.path, err)
	}
	return attach(tree, dst)
}

// Tree is a directory that MountTrees mounts.
type Tree struct {
	Name  string
	Dir   *Dir // nil gives an empty directory
	Flags Flags
	// At lists the names at which the tree is mounted, and Name is then a symbolic link to the
	// first. If At is empty, the tree is mounted at Name.
	At []string
}

// bindIn bind-mounts the tree in root.
func (t Tree) bindIn(root *Dir) error {
	names := t.At
	if len(names) == 0 {
		names = []string{t.Name}
	} else if err := unix.Symlinkat(names[0], root.fd(), t.Name); err != nil {
		return fmt.Errorf("link %s/%s: %w", root.path, t.Name, err)
	}
	for _, name := range names {
		place, err := root.Make(name, 0o755, 0, 0)
		if err != nil {
			return err
		}
		if t.Dir != nil {
			err = Bind(t.Dir, place, t.Flags)
		}
		place.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// MountTrees mounts a small tmpfs at dst, and bind-mounts each tree in it. With ReadOnly in flags
// the tmpfs cannot be changed; otherwise only root can change it. On failure, nothing is mounted at
// dst.
func MountTrees(dst *Dir, trees []Tree, flags Flags) (err error) {
	fs, err := tmpfs()
	if err != nil {
		return fmt.Errorf("mount %s: %w", dst.path, err)
	}
	defer unix.Close(fs)
	if err := attach(fs, dst); err != nil {
		return err
	}
	root := &Dir{os.NewFile(uintptr(dup(fs)), dst.path), dst.path}
	defer root.Close()
	defer func() {
		if err != nil {
			err = errors.Join(err, unix.Unmount(dst.path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW))
		}
	}()
	for _, t := range trees {
		if err := t.bindIn(root); err != nil {
			return err
		}
	}
	return setAttr(fs, flags|NoSUID|NoDev|NoExec)
}

// MountsDir mounts at dst a small read-only tmpfs that contains the named directories as mount
// points. The tmpfs is made read-only before it is attached, so that it is also read-only in the
// mount namespaces that it propagates to.
func MountsDir(dst *Dir, names []string) error {
	fs, err := tmpfs()
	if err != nil {
		return fmt.Errorf("mount %s: %w", dst.path, err)
	}
	defer unix.Close(fs)
	root := &Dir{os.NewFile(uintptr(dup(fs)), dst.path), dst.path}
	defer root.Close()
	for _, name := range names {
		place, err := root.Make(name, 0o555, 0, 0)
		if err != nil {
			return err
		}
		place.Close()
	}
	if err := setAttr(fs, ReadOnly|NoSUID|NoDev|NoExec); err != nil {
		return err
	}
	return attach(fs, dst)
}

func dup(fd int) int {
	n, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	return n
}

func tmpfs() (int, error) {
	ctx, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("fsopen: %w", explainENOSYS(err))
	}
	defer unix.Close(ctx)
	for _, o := range [][2]string{{"source", "remora"}, {"size", "64k"}, {"mode", "0755"}} {
		if err := unix.FsconfigSetString(ctx, o[0], o[1]); err != nil {
			return -1, fmt.Errorf("tmpfs %s=%s: %w", o[0], o[1], err)
		}
	}
	if err := unix.FsconfigCreate(ctx); err != nil {
		return -1, fmt.Errorf("tmpfs: %w", err)
	}
	fs, err := unix.Fsmount(ctx, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
	if err != nil {
		return -1, fmt.Errorf("fsmount: %w", err)
	}
	return fs, nil
}

func setAttr(mount int, flags Flags) error {
	if flags == 0 {
		return nil
	}
	err := unix.MountSetattr(mount, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: uint64(flags)})
	if errors.Is(err, unix.ENOSYS) {
		return classicAttr(mount, flags)
	}
	if err != nil {
		return fmt.Errorf("mount_setattr: %w", err)
	}
	return nil
}

func attach(mount int, dst *Dir) error {
	err := unix.MoveMount(mount, "", dst.fd(), "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
	if err != nil {
		return fmt.Errorf("mount %s: move_mount: %w", dst.path, err)
	}
	return nil
}

// Detach lazily unmounts everything at and below path. It never accesses the mounts, because an
// unserved FUSE mount would block forever. It is not an error if nothing is mounted.
func Detach(path string) error {
	points, err := MountsBelow(path)
	if err != nil {
		return err
	}
	var errs []error
	for _, point := range slices.Backward(points) { // upper mounts first
		err := unix.Unmount(point.Path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
			errs = append(errs, fmt.Errorf("unmount %s: %w", point.Path, err))
		}
	}
	return errors.Join(errs...)
}

// Mount is an entry of /proc/self/mountinfo.
type Mount struct {
	Path string
	Type string
}

// MountsBelow lists the mounts at and below path, oldest first.
func MountsBelow(path string) ([]Mount, error) {
	table, err := mountinfo.GetMounts(mountinfo.PrefixFilter(path))
	if err != nil {
		return nil, err
	}
	found := make([]Mount, 0, len(table))
	for _, m := range table {
		found = append(found, Mount{Path: m.Mountpoint, Type: m.FSType})
	}
	return found, nil
}
