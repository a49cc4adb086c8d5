package transfer

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// comparison is the state of compareTree.
type comparison struct {
	*Transfer
	sourceLinks, targetLinks links
}

func (t *Transfer) compareTree(ctx context.Context) error {
	return comparison{t, links{}, links{}}.entry(ctx, ".")
}

func (c comparison) entry(ctx context.Context, path string) error {
	want, errWant := lstat(filepath.Join(c.Source, path))
	have, err := lstat(filepath.Join(c.Target, path))
	if err = errors.Join(errWant, err, ctx.Err()); err != nil {
		return err
	}
	defer c.files.done.Add(1)
	first := c.sourceLinks.first(want, path)
	if first != c.targetLinks.first(have, path) {
		return differs(path, "has other hard links")
	} else if first != path {
		return nil
	}
	if err := c.attributes(path, want, have); err != nil {
		return err
	}
	switch want.kind() {
	case unix.S_IFDIR:
		return c.directory(ctx, path)
	case unix.S_IFREG:
		defer c.bytes.done.Store(c.bytes.done.Load() + want.allocated())
		same, err := c.sameContent(ctx, want.path, have.path, want.Size)
		if err == nil && !same {
			return differs(path, "has other content")
		}
		return err
	case unix.S_IFLNK:
		a, errA := os.Readlink(want.path)
		b, errB := os.Readlink(have.path)
		if err = errors.Join(errA, errB); err == nil && a != b {
			return differs(path, "points to %q instead of %q", b, a)
		}
		return err
	}
	return nil
}

func (c comparison) attributes(path string, want, have entry) error {
	switch kind := want.kind(); {
	case kind != have.kind() || kind != unix.S_IFLNK && want.Mode != have.Mode:
		return differs(path, "has mode %#o instead of %#o", have.Mode, want.Mode)
	case want.Uid != have.Uid || want.Gid != have.Gid:
		return differs(path, "belongs to %d:%d instead of %d:%d", have.Uid, have.Gid, want.Uid, want.Gid)
	case kind == unix.S_IFREG && want.Size != have.Size:
		return differs(path, "has %d bytes instead of %d", have.Size, want.Size)
	case (kind == unix.S_IFCHR || kind == unix.S_IFBLK) && want.Rdev != have.Rdev:
		return differs(path, "is another device")
	// Some file systems store only seconds. A copy that is killed at its end leaves the root's time.
	case want.Mtim.Sec != have.Mtim.Sec && path != ".":
		return differs(path, "has another modification time")
	}
	a, errA := c.xattrs(want.path)
	b, errB := c.xattrs(have.path)
	if err := errors.Join(errA, errB); err != nil || maps.Equal(a, b) {
		return err
	}
	return differs(path, "has other ACLs or extended attributes")
}

func (c comparison) directory(ctx context.Context, path string) error {
	want, errWant := list(c.Source, path)
	have, err := list(c.Target, path)
	if err = errors.Join(errWant, err); err != nil {
		return err
	}
	if name, found := missing(want, have); found {
		return differs(filepath.Join(path, name), "is missing")
	} else if name, found := missing(have, want); found {
		return differs(filepath.Join(path, name), "is not in the source")
	}
	return each(path, want, func(path string) error { return c.entry(ctx, path) })
}

// missing returns the first of names that is not in the sorted list.
func missing(names, sorted []string) (string, bool) {
	for _, name := range names {
		if _, found := slices.BinarySearch(sorted, name); !found {
			return name, true
		}
	}
	return "", false
}
