package fsgroup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// Apply applies the rule to the tree below the open directory root, and reports whether it changed
// anything. It does not sync. ext4 and XFS journal metadata in order, so after a crash the root
// matches only if everything else does.
func (r Rule) Apply(root int) (changed bool, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(root, &st); err != nil || !r.NeedsWalk(st.Gid, st.Mode) {
		return false, os.NewSyscallError("fstat", err)
	}
	w := groupWalk{rule: r, device: st.Dev}
	err = w.visit(root, ".")
	return w.changed, err
}

// groupWalk applies a rule to a tree, children before their directory.
//
// The caller runs as root on the node, and the tree belongs to a tenant. So the walk opens one name
// at a time without following symlinks, changes inodes only through those descriptors, and stays
// on the volume's device. Errors carry inode numbers, because file names must not be logged.
type groupWalk struct {
	rule    Rule
	device  uint64
	changed bool
}

func (w *groupWalk) visit(parent int, name string) error {
	fd, err := unix.Openat(parent, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	} else if err != nil {
		return os.NewSyscallError("openat", err)
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Dev != w.device {
		return os.NewSyscallError("fstat", err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		if err := w.visitChildren(fd); err != nil {
			return err
		}
	}
	if w.rule.Matches(st.Gid, st.Mode) {
		return nil
	}
	w.changed = true
	// An immutable file (chattr +i) fails with EPERM. Like the kubelet, leave it and continue.
	if err := w.change(fd, &st); err != nil && !errors.Is(err, unix.EPERM) {
		return fmt.Errorf("inode %d: %w", st.Ino, err)
	}
	return nil
}

func (w *groupWalk) change(fd int, st *unix.Stat_t) error {
	if st.Gid != w.rule.GID {
		if err := unix.Fchownat(fd, "", -1, int(w.rule.GID), unix.AT_EMPTY_PATH); err != nil {
			return os.NewSyscallError("fchownat", err)
		}
	}
	if st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return nil
	}
	// chmod comes second because chown clears set-ID bits. fchmod rejects an O_PATH descriptor.
	return os.NewSyscallError("chmod", unix.Chmod("/proc/self/fd/"+strconv.Itoa(fd), Mode(st.Mode)&0o7777))
}

func (w *groupWalk) visitChildren(path int) error {
	fd, err := unix.Openat(path, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("openat", err)
	}
	dir := os.NewFile(uintptr(fd), "directory")
	defer dir.Close()
	for {
		names, err := dir.Readdirnames(256)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for _, name := range names {
			if err := w.visit(fd, name); err != nil {
				return err
			}
		}
	}
}
