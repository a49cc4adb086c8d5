package browse

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// Kind of a Change.
type Kind string

// Kinds. A rename is one name removed and one added.
const (
	Added    Kind = "added"
	Removed  Kind = "removed"
	Modified Kind = "modified" // written to, or replaced by another file
	Metadata Kind = "metadata" // only mode, owner, extended attributes, or a file's modification time
)

// Change is a name that differs between two snapshots.
type Change struct {
	Kind Kind   `json:"change"`
	Path string `json:"path"` // from the root; that of a directory ends in a slash
}

// Diff reports the changes from one snapshot of a volume to another, a directory before its entries, and those
// by name. It reads metadata alone, so a file that was written to is modified whatever its bytes are.
func Diff(ctx context.Context, from, to cachefs.Image, report func(Change) error) error {
	d := differ{[2]cachefs.Image{from, to}, report}
	return d.walk(ctx, "", [2]meta.Ino{meta.Root, meta.Root})
}

type differ struct {
	images [2]cachefs.Image
	report func(Change) error
}

// walk compares what a path is on both sides; inode 0 is nothing.
func (d *differ) walk(ctx context.Context, path string, inos [2]meta.Ino) (err error) {
	var sides [2]summary
	for i, im := range d.images {
		if sides[i], err = summarize(im, inos[i]); err != nil {
			return fmt.Errorf("read %q: %w", path, err)
		}
	}
	was, is := sides[0], sides[1]
	if was.mode != 0 && is.mode != 0 && was.isDir() != is.isDir() {
		if err := d.walk(ctx, path, [2]meta.Ino{inos[0], 0}); err != nil {
			return err
		}
		return d.walk(ctx, path, [2]meta.Ino{0, inos[1]})
	}
	dir := was.isDir() || is.isDir()
	if dir {
		path += "/"
	}
	if was != is {
		err = d.report(Change{kindOf(was, is), path})
	}
	if err != nil || !dir {
		return err
	}
	return d.entries(ctx, path, inos)
}

func (d *differ) entries(ctx context.Context, path string, dirs [2]meta.Ino) error {
	entries := map[string][2]meta.Ino{}
	for i, im := range d.images {
		err := im.Scan(meta.CookieKey(dirs[i], 0), meta.CookieKey(dirs[i]+1, 0), func(key, value []byte) error {
			e, err := meta.DecodeCookieEntry(key, value)
			inos := entries[e.Name]
			inos[i] = e.Ino
			entries[e.Name] = inos
			return err
		})
		if err != nil {
			return fmt.Errorf("list %q: %w", path, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if err := d.walk(ctx, path+name, entries[name]); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// summary is what counts of an inode; zero if there is none.
type summary struct {
	mode, uid, gid  uint32
	mtime           meta.Time
	content, xattrs [sha256.Size]byte
}

func (s summary) isDir() bool { return s.mode&syscall.S_IFMT == syscall.S_IFDIR }

func kindOf(was, is summary) Kind {
	switch {
	case was.mode == 0:
		return Added
	case is.mode == 0:
		return Removed
	case was.content != is.content:
		return Modified
	}
	return Metadata
}

func summarize(im cachefs.Image, ino meta.Ino) (s summary, _ error) {
	if ino == 0 {
		return s, nil
	}
	value, _, err := im.Get(meta.InodeKey(ino))
	if err != nil {
		return s, err
	}
	in, err := meta.DecodeInode(value)
	if err != nil {
		return s, err
	}
	s.mode, s.uid, s.gid = in.Mode, in.UID, in.GID
	sum := sha256.New()
	add := func(key, value []byte) error {
		_, err := fmt.Fprintf(sum, "%x=%x,", key[9:], value) // behind the kind of key and the inode
		return err
	}
	lower, upper := meta.XattrRange(ino)
	err = im.Scan(lower, upper, add)
	if sum.Sum(s.xattrs[:0]); err != nil || s.isDir() {
		return s, err
	}
	sum.Reset()
	fmt.Fprintln(sum, ino, in.Size)
	if err = im.Scan(meta.InlineKey(ino), meta.InodeKey(ino+1), add); err == nil {
		err = im.Scan(meta.ChunkKey(ino, 0), meta.ChunkKey(ino+1, 0), add)
	}
	sum.Sum(s.content[:0])
	s.mtime = in.Mtime
	return s, err
}
