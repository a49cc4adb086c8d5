package browse

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// Kind is the type of a Change.
type Kind string

// The kinds of changes. A rename appears as one removal and one addition.
const (
	Added    Kind = "added"
	Removed  Kind = "removed"
	Modified Kind = "modified" // written to, or replaced by another file
	Metadata Kind = "metadata" // only the mode, owner, extended attributes or file mtime changed
)

// Change is a path that differs between two snapshots.
type Change struct {
	Kind Kind   `json:"change"`
	Path string `json:"path"` // path from the root; directories end in a slash
}

// Diff reports the changes between two snapshots of a volume. It reports a directory before its
// entries, and entries in name order. It reads only metadata, so a file that was written to counts
// as modified even if its bytes are the same.
func Diff(ctx context.Context, from, to cachefs.Image, report func(Change) error) error {
	d := differ{images: [2]cachefs.Image{from, to}, report: report}
	for i, im := range d.images {
		var err error
		if d.inodes[i], err = summarize(ctx, im); err != nil {
			return fmt.Errorf("read the inodes: %w", err)
		}
	}
	return d.walk(ctx, "", [2]meta.Ino{meta.Root, meta.Root})
}

type differ struct {
	images [2]cachefs.Image
	inodes [2]summaries
	report func(Change) error
}

// walk compares a path in both snapshots. Inode 0 means that the path does not exist on that side.
func (d *differ) walk(ctx context.Context, path string, inos [2]meta.Ino) (err error) {
	var sides [2]summary
	for i, ino := range inos {
		if s := d.inodes[i].find(ino); s != nil {
			sides[i] = s.summary
		} else if ino != 0 {
			return fmt.Errorf("read %q: %w: inode %d is missing", path, meta.ErrMalformed, ino)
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
