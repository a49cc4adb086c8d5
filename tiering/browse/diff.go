package browse

import (
	"context"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/tiering/change"
)

// Diff reports the changes between two snapshots of a volume. It reports a directory before its
// entries, and entries in name order. It reads only metadata, so a file that was written to counts
// as modified even if its bytes are the same. It keeps two bits for each inode that differs.
func Diff(ctx context.Context, from, to cachefs.Image, report func(change.Change) error) (err error) {
	d := differ{images: [2]cachefs.Image{from, to}, report: report}
	if d.changed, err = findChanged(ctx, d.images); err != nil {
		return fmt.Errorf("read the inodes: %w", err)
	}
	root := meta.Dirent{Ino: meta.Root, Type: syscall.DT_DIR}
	return d.walk(ctx, "", root, root)
}

type differ struct {
	images  [2]cachefs.Image
	changed changedInodes
	report  func(change.Change) error
}

// walk compares a path in both snapshots. Inode 0 means that the path does not exist on that side.
func (d *differ) walk(ctx context.Context, path string, was, is meta.Dirent) error {
	wasDir, isDir := was.Type == syscall.DT_DIR, is.Type == syscall.DT_DIR
	if was.Ino != 0 && is.Ino != 0 && wasDir != isDir {
		if err := d.walk(ctx, path, was, meta.Dirent{}); err != nil {
			return err
		}
		return d.walk(ctx, path, meta.Dirent{}, is)
	}
	if wasDir || isDir {
		path += "/"
	}
	if kind, err := d.kindOf(ctx, was, is); err != nil {
		return fmt.Errorf("read %q: %w", path, err)
	} else if kind != "" {
		if err := d.report(change.Change{Kind: kind, Path: path}); err != nil {
			return err
		}
	}
	if !wasDir && !isDir {
		return nil
	}
	return d.entries(ctx, path, was.Ino, is.Ino)
}

func (d *differ) entries(ctx context.Context, path string, from, to meta.Ino) error {
	names := func(dir meta.Ino) keyRange { return keyRange{meta.DirentKey(dir, ""), meta.DirentKey(dir+1, "")} }
	return merge(ctx, d.images, [2]keyRange{names(from), names(to)}, afterIno, func(was, is row) (err error) {
		var name []byte
		var sides [2]meta.Dirent
		for i, r := range [2]row{was, is} {
			if r.key == nil {
				continue
			}
			name = r.key[afterIno:]
			if sides[i], err = meta.DecodeDirent(r.value); err != nil {
				return fmt.Errorf("list %q: %w", path, err)
			}
		}
		return d.walk(ctx, path+string(name), sides[0], sides[1])
	})
}

// kindOf returns how a path has changed, or "" if it has not.
func (d *differ) kindOf(ctx context.Context, was, is meta.Dirent) (change.Kind, error) {
	switch {
	case was.Ino == 0:
		return change.Added, nil
	case is.Ino == 0:
		return change.Removed, nil
	case was.Ino != is.Ino && is.Type == syscall.DT_DIR:
		if differ, err := attributesDiffer(ctx, d.images, [2]meta.Ino{was.Ino, is.Ino}); !differ {
			return "", err
		}
		return change.Metadata, nil
	case was.Ino != is.Ino, d.changed.content.has(is.Ino):
		return change.Modified, nil
	case d.changed.attributes.has(is.Ino):
		return change.Metadata, nil
	}
	return "", nil
}
