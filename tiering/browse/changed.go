package browse

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// inodeSet is a bitmap of inode numbers, in words of 64.
type inodeSet map[meta.Ino]uint64

func (s inodeSet) add(ino meta.Ino)      { s[ino/64] |= 1 << (ino % 64) }
func (s inodeSet) has(ino meta.Ino) bool { return s[ino/64]&(1<<(ino%64)) != 0 }

// changedInodes is the inodes that differ between two snapshots.
type changedInodes struct{ content, attributes inodeSet }

// findChanged compares the inodes, chunks and extended attributes of two snapshots in key order, so
// that each metadata page is downloaded once. Looking inodes up by name would visit the pages in
// random order, and download them again and again as soon as they exceed the page cache.
func findChanged(ctx context.Context, images [2]cachefs.Image) (changedInodes, error) {
	const last = ^meta.Ino(0)
	c := changedInodes{inodeSet{}, inodeSet{}}
	for _, keys := range []keyRange{
		{meta.InodeKey(0), meta.InodeKey(last)},
		{meta.ChunkKey(0, 0), meta.ChunkKey(last, 0)},
		{meta.XattrKey(0, ""), meta.XattrKey(last, "")},
	} {
		if err := merge(ctx, images, [2]keyRange{keys, keys}, 0, c.compare); err != nil {
			return c, err
		}
	}
	return c, nil
}

func (c changedInodes) compare(was, is row) error {
	key, both := was.key, was.key != nil && is.key != nil
	if both && bytes.Equal(was.value, is.value) {
		return nil
	} else if key == nil {
		key = is.key
	}
	k, err := meta.ParseKey(key)
	switch {
	case err != nil:
		return err
	case k.Kind == meta.KeyXattr && meta.IsHiddenXattr(k.Name):
	case k.Kind == meta.KeyXattr:
		c.attributes.add(k.Ino)
	case k.Kind != meta.KeyInode:
		c.content.add(k.Ino)
	case both:
		content, attributes, err := compareInodes(was.value, is.value)
		if content {
			c.content.add(k.Ino)
		} else if attributes {
			c.attributes.add(k.Ino)
		}
		return err
	}
	return nil
}

// compareInodes reports how two encoded inodes differ. It ignores a directory's size and mtime, which
// only reflect its entries.
func compareInodes(was, is []byte) (content, attributes bool, _ error) {
	a, errA := meta.DecodeInode(was)
	b, errB := meta.DecodeInode(is)
	file := a.Mode&syscall.S_IFMT != syscall.S_IFDIR
	attributes = a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID || file && a.Mtime != b.Mtime
	return file && a.Size != b.Size, attributes, errors.Join(errA, errB)
}

// attributesDiffer compares the attributes of two directories with different inode numbers.
func attributesDiffer(ctx context.Context, images [2]cachefs.Image, dirs [2]meta.Ino) (bool, error) {
	var inodes [2][]byte
	var xattrs [2]keyRange
	for i, im := range images {
		value, found, err := im.Get(meta.InodeKey(dirs[i]))
		if !found {
			return false, cmp.Or(err, fmt.Errorf("%w: inode %d is missing", meta.ErrMalformed, dirs[i]))
		}
		inodes[i] = value
		xattrs[i].lower, xattrs[i].upper = meta.XattrRange(dirs[i])
	}
	_, differ, err := compareInodes(inodes[0], inodes[1])
	if differ || err != nil {
		return differ, err
	}
	err = merge(ctx, images, xattrs, afterIno, func(was, is row) error {
		differ = differ || was.key == nil || is.key == nil || !bytes.Equal(was.value, is.value)
		return nil
	})
	return differ, err
}
