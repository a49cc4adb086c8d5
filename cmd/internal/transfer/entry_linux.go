package transfer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// entry is a file of any type, with its attributes.
type entry struct {
	path string
	unix.Stat_t
}

// inode identifies a file. The subvolumes of Btrfs reuse inode numbers.
type inode struct{ device, number uint64 }

func lstat(path string) (e entry, err error) {
	e.path = path
	return e, pathError("lstat", path, unix.Lstat(path, &e.Stat_t))
}

func pathError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: path, Err: err}
}

func (e *entry) kind() uint32 { return e.Mode & unix.S_IFMT }

// allocated estimates the bytes of a file's data, without its holes.
func (e *entry) allocated() int64 {
	if e.kind() != unix.S_IFREG {
		return 0
	}
	return min(e.Size, e.Blocks*512)
}

// links remembers the first path of each file that has several.
type links map[inode]string

// first returns the path at which e's file was first seen, which is path itself on the first visit.
func (l links) first(e entry, path string) string {
	if e.Nlink < 2 || e.kind() == unix.S_IFDIR {
		return path
	}
	id := inode{e.Dev, e.Ino}
	if _, seen := l[id]; !seen {
		l[id] = path
	}
	return l[id]
}

// list returns the sorted names in a directory below root. It omits an empty lost+found in the root,
// which mkfs creates and only some file systems have.
func list(root, path string) ([]string, error) {
	dir, err := os.Open(filepath.Join(root, path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool {
		if path != "." || name != "lost+found" {
			return false
		}
		inside, err := os.ReadDir(filepath.Join(root, name))
		return err == nil && len(inside) == 0
	}), err
}

// measure counts the files and bytes of the source.
func (t *Transfer) measure(ctx context.Context) error {
	seen := links{}
	var visit func(path string) error
	visit = func(path string) error {
		e, err := lstat(filepath.Join(t.Source, path))
		if err != nil {
			return err
		}
		t.files.total.Add(1)
		if seen.first(e, path) == path {
			t.bytes.total.Add(e.allocated())
		}
		if e.kind() != unix.S_IFDIR {
			return ctx.Err()
		}
		names, err := list(t.Source, path)
		return errors.Join(err, each(path, names, visit))
	}
	return visit(".")
}

// each calls visit with the path of each name in a directory, until it fails.
func each(directory string, names []string, visit func(path string) error) error {
	for _, name := range names {
		if err := visit(filepath.Join(directory, name)); err != nil {
			return err
		}
	}
	return nil
}

// portable reports whether an extended attribute belongs to the data. The others belong to the file
// system or the node, such as SELinux labels, or need CAP_SYS_ADMIN.
func portable(name string) bool {
	return strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "system.posix_acl_") || name == "security.capability"
}

// xattrs returns the portable extended attributes of a file, which include its ACLs.
func (t *Transfer) xattrs(path string) (map[string]string, error) {
	const limit = 64 << 10 // of a value, and of all names
	buffer := t.buffers[0][:limit]
	n, err := unix.Llistxattr(path, buffer)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil, nil
	} else if err != nil {
		return nil, pathError("listxattr", path, err)
	}
	all := map[string]string{}
	for name := range strings.SplitSeq(string(buffer[:n]), "\x00") {
		if !portable(name) {
			continue
		}
		if n, err = unix.Lgetxattr(path, name, buffer); err != nil {
			return nil, pathError("getxattr "+name, path, err)
		}
		all[name] = string(buffer[:n])
	}
	return all, nil
}

// copyAttributes gives the file at target the attributes of e. The order matters: chown clears
// capabilities and set-ID bits, and an ACL changes the mode.
func (t *Transfer) copyAttributes(e entry, target string) error {
	if err := os.Lchown(target, int(e.Uid), int(e.Gid)); err != nil {
		return err
	}
	want, errWant := t.xattrs(e.path)
	have, err := t.xattrs(target)
	if err = errors.Join(errWant, err); err != nil {
		return err
	}
	for name := range have {
		if _, wanted := want[name]; wanted {
			continue
		}
		// The file has inherited an ACL from its directory.
		if err := unix.Lremovexattr(target, name); err != nil {
			return pathError("removexattr "+name, target, err)
		}
	}
	for name, value := range want {
		if err := unix.Lsetxattr(target, name, []byte(value), 0); errors.Is(err, unix.EOPNOTSUPP) {
			return fmt.Errorf("the target cannot store the extended attribute %s of %q: %w", name, e.path, err)
		} else if err != nil {
			return pathError("setxattr "+name, target, err)
		}
	}
	if e.kind() != unix.S_IFLNK {
		if err := unix.Chmod(target, e.Mode&0o7777); err != nil {
			return pathError("chmod", target, err)
		}
	}
	return copyTimes(e, target)
}

func copyTimes(e entry, target string) error {
	times := []unix.Timespec{e.Atim, e.Mtim}
	return pathError("utimensat", target, unix.UtimesNanoAt(unix.AT_FDCWD, target, times, unix.AT_SYMLINK_NOFOLLOW))
}
