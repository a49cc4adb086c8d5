// Package host performs the node plugin's file system operations: directories below a trusted root,
// bind mounts, small read-only trees, and project quotas. It never follows a symbolic link, ".." or
// magic link out of a directory, never accesses a mount that it did not create, and leaves nothing
// changed when it fails. It knows nothing about pods or volumes.
package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Dir is an open directory.
type Dir struct {
	*os.File
	path string // used in error messages
}

// resolve holds the openat2(2) flags for resolving every path below a Dir.
const resolve = unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS

// Root opens a directory that the administrator configured. Symbolic links in that path are trusted
// and followed.
func Root(path string) (*Dir, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return newDir(fd, path), nil
}

func newDir(fd int, path string) *Dir { return &Dir{os.NewFile(uintptr(fd), path), path} }

func (d *Dir) fd() int { return int(d.Fd()) }

// Path returns the path by which the directory was opened.
func (d *Dir) Path() string { return d.path }

// Open opens the directory rel below d. It fails with ELOOP at a symbolic link, and with EXDEV if
// rel escapes d.
func (d *Dir) Open(rel string) (*Dir, error) { return d.open(rel, unix.O_PATH) }

func (d *Dir) open(rel string, flags uint64) (*Dir, error) {
	path := filepath.Join(d.path, rel)
	how := unix.OpenHow{Flags: flags | unix.O_DIRECTORY | unix.O_CLOEXEC | unix.O_NOFOLLOW, Resolve: resolve}
	fd, err := unix.Openat2(d.fd(), rel, &how)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, explainENOSYS(err))
	}
	return newDir(fd, path), nil
}

// Make creates the directory name in d and opens it. It returns os.ErrExist if the name exists.
func (d *Dir) Make(name string, mode uint32, uid, gid int) (*Dir, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	path := filepath.Join(d.path, name)
	if err := unix.Mkdirat(d.fd(), name, mode); err != nil {
		return nil, fmt.Errorf("create %s: %w", path, err)
	}
	made, err := d.open(name, unix.O_RDONLY)
	if err == nil {
		// Set the mode again, because mkdirat applies the umask.
		if err = errors.Join(unix.Fchown(made.fd(), uid, gid), unix.Fchmod(made.fd(), mode)); err == nil {
			return made, nil
		}
		made.Close()
	}
	return nil, errors.Join(fmt.Errorf("create %s: %w", path, err), unix.Unlinkat(d.fd(), name, unix.AT_REMOVEDIR))
}

// Ensure opens the directory name in d, and creates it if needed. An existing directory keeps its
// owner and mode.
func (d *Dir) Ensure(name string, mode uint32, uid, gid int) (*Dir, error) {
	made, err := d.Make(name, mode, uid, gid)
	if errors.Is(err, os.ErrExist) {
		return d.Open(name)
	}
	return made, err
}

// Remove removes the empty directory name. A missing directory is not an error.
func (d *Dir) Remove(name string) error { return d.unlink(name, unix.AT_REMOVEDIR) }

// RemoveFile is like Remove for a file.
func (d *Dir) RemoveFile(name string) error { return d.unlink(name, 0) }

// CreateFile creates an empty file, and replaces any file or symbolic link of that name.
func (d *Dir) CreateFile(name string) error {
	if err := d.RemoveFile(name); err != nil {
		return err
	} else if err := unix.Mknodat(d.fd(), name, unix.S_IFREG|0o600, 0); err != nil {
		return fmt.Errorf("create %s: %w", filepath.Join(d.path, name), err)
	}
	return nil
}

func (d *Dir) unlink(name string, flags int) error {
	if err := checkName(name); err != nil {
		return err
	}
	err := unix.Unlinkat(d.fd(), name, flags)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove %s: %w", filepath.Join(d.path, name), err)
	}
	return nil
}

// Names lists the directory rel below d. A missing directory has no names.
func (d *Dir) Names(rel string) ([]string, error) {
	r, err := d.open(rel, unix.O_RDONLY)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return r.Readdirnames(-1)
}

// RemoveAll removes name and everything below it. A missing name is not an error. Symbolic links
// are never followed, even if the tree is modified concurrently.
func (d *Dir) RemoveAll(name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	root, err := os.OpenRoot("/proc/self/fd/" + strconv.Itoa(d.fd()))
	if err != nil {
		return err
	}
	defer root.Close()
	return root.RemoveAll(name)
}

// ChownAll makes uid the owner of the directory and everything in it, unless uid already owns the
// directory. Symbolic links are not followed. The directory itself is changed last, so that the
// next call redoes an interrupted one.
func (d *Dir) ChownAll(uid int) error {
	var st unix.Stat_t
	if err := unix.Fstat(d.fd(), &st); err != nil || int(st.Uid) == uid {
		return err
	}
	root, err := os.OpenRoot("/proc/self/fd/" + strconv.Itoa(d.fd()))
	if err != nil {
		return err
	}
	defer root.Close()
	err = fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && path != "." {
			err = root.Lchown(path, uid, uid)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the file was removed concurrently
		}
		return err
	})
	if err == nil {
		err = unix.Fchownat(d.fd(), "", uid, uid, unix.AT_EMPTY_PATH)
	}
	if err != nil {
		return fmt.Errorf("change the owner of %s to user %d: %w", d.path, uid, err)
	}
	return nil
}

// Sync makes the names in d durable.
func (d *Dir) Sync() error {
	f, err := d.open(".", unix.O_RDONLY)
	if err != nil {
		return err
	}
	return errors.Join(f.File.Sync(), f.Close())
}

// checkName rejects anything but a single path element.
func checkName(name string) error {
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
		return fmt.Errorf("invalid directory name %q", name)
	}
	return nil
}
