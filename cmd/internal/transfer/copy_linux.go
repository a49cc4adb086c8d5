package transfer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/sidecar/status"
)

// marker returns the path of the file that exists while the target holds a partial copy. It is the
// evidence that the other files in the target may be replaced.
func (t *Transfer) marker() string { return filepath.Join(t.Target, ".remora-partial-copy-"+t.ID) }

// copyTree copies a directory:
//
//  1. It creates the marker in an empty target, and syncs it.
//  2. It copies each file, and the attributes of each directory after its entries.
//  3. It syncs the target, removes the marker, and syncs again.
//
// A target with files but no marker was therefore completed, or belongs to someone else.
func (t *Transfer) copyTree(ctx context.Context) error {
	root, err := lstat(t.Source)
	if err != nil {
		return err
	}
	names, err := list(t.Target, ".")
	if err != nil {
		return err
	}
	switch _, err := os.Lstat(t.marker()); {
	case err == nil:
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case len(names) > 0:
		if err := t.compareTree(ctx); errors.Is(err, ErrDiffers) {
			return fmt.Errorf("%w, such as %q", ErrNotEmpty, names[0])
		} else if err != nil {
			return err
		}
		return t.finish(root)
	default:
		if err := t.begin(); err != nil {
			return err
		}
	}
	if err := t.copyEntry(ctx, ".", links{}); err != nil {
		return err
	}
	if err := syncVolume(t.Target); err != nil {
		return err
	}
	if err := os.Remove(t.marker()); err != nil {
		return err
	}
	return t.finish(root)
}

func (t *Transfer) begin() error {
	var space unix.Statfs_t
	if err := unix.Statfs(t.Target, &space); err != nil {
		return pathError("statfs", t.Target, err)
	}
	free, needed := space.Bfree*uint64(space.Frsize), uint64(t.bytes.total.Load())
	if space.Blocks > 0 && free < needed { // some network file systems report no size
		return fmt.Errorf("%w: the source has %s of data, and the target has %s free", ErrTooSmall,
			status.FormatBytes(needed), status.FormatBytes(free))
	}
	if err := os.WriteFile(t.marker(), nil, 0o600); err != nil {
		return err
	}
	return syncVolume(t.Target)
}

// finish restores the times of the root, which the marker has changed.
func (t *Transfer) finish(root entry) error {
	return errors.Join(copyTimes(root, t.Target), syncVolume(t.Target))
}

// syncVolume makes all changes to a volume durable. Linux does not forward syncfs to a FUSE server,
// but on a Remora volume any fsync covers all earlier changes.
func syncVolume(root string) error {
	dir, err := os.Open(root)
	if err != nil {
		return err
	}
	defer dir.Close()
	return errors.Join(pathError("syncfs", root, unix.Syncfs(int(dir.Fd()))), dir.Sync())
}

func (t *Transfer) copyEntry(ctx context.Context, path string, seen links) error {
	e, err := lstat(filepath.Join(t.Source, path))
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	defer t.files.done.Add(1)
	target := filepath.Join(t.Target, path)
	first := seen.first(e, path)
	switch {
	case e.kind() == unix.S_IFDIR:
		err = t.copyDirectory(ctx, path, seen)
	case first != path:
		return replace(target, func() error { return os.Link(filepath.Join(t.Target, first), target) })
	case e.kind() == unix.S_IFREG:
		err = t.copyFile(ctx, e, target)
	case e.kind() == unix.S_IFLNK:
		err = replace(target, func() error {
			to, err := os.Readlink(e.path)
			if err != nil {
				return err
			}
			return os.Symlink(to, target)
		})
	default:
		err = replace(target, func() error { return pathError("mknod", target, unix.Mknod(target, e.Mode, int(e.Rdev))) })
	}
	if err != nil {
		return err
	}
	return t.copyAttributes(e, target)
}

// replace calls create, and first removes what an earlier attempt has left at path.
func replace(path string, create func() error) error {
	if err := create(); !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	return create()
}

func (t *Transfer) copyDirectory(ctx context.Context, path string, seen links) error {
	if err := os.Mkdir(filepath.Join(t.Target, path), 0o700); err != nil && path != "." && !errors.Is(err, fs.ErrExist) {
		return err
	}
	names, err := list(t.Source, path)
	if err != nil {
		return err
	}
	return each(path, names, func(path string) error { return t.copyEntry(ctx, path, seen) })
}

// copyFile keeps the file of an earlier attempt only if its content is equal. After a power failure,
// its size and times prove nothing.
func (t *Transfer) copyFile(ctx context.Context, e entry, target string) error {
	before := t.bytes.done.Load()
	defer t.bytes.done.Store(before + e.allocated())
	if have, err := lstat(target); err == nil && have.kind() == unix.S_IFREG && have.Size == e.Size {
		if same, err := t.sameContent(ctx, e.path, target, e.Size); same || err != nil {
			return err
		}
		t.bytes.done.Store(before)
	}
	return replace(target, func() error {
		from, to, err := openBoth(e.path, target, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
		if err != nil {
			return err
		}
		defer from.Close()
		return errors.Join(t.copyContent(ctx, from, to, e.Size), to.Close())
	})
}
