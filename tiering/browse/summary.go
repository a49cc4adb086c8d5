package browse

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// summary holds the properties of an inode that Diff compares. The zero value means that the inode
// does not exist.
type summary struct {
	mode                uint32
	content, attributes digest
}

func (s summary) isDir() bool { return s.mode&syscall.S_IFMT == syscall.S_IFDIR }

// digest is a running hash.
type digest [16]byte

func (d *digest) add(key, value []byte) {
	var buf [256]byte
	b := binary.AppendUvarint(append(buf[:0], d[:]...), uint64(len(key)))
	sum := sha256.Sum256(append(append(b, key...), value...))
	copy(d[:], sum[:])
}

type inodeSummary struct {
	ino meta.Ino
	summary
}

// summaries is a list of inode summaries, sorted by inode number.
type summaries []inodeSummary

func (all summaries) find(ino meta.Ino) *inodeSummary {
	i, found := slices.BinarySearchFunc(all, ino, func(s inodeSummary, ino meta.Ino) int { return cmp.Compare(s.ino, ino) })
	if !found {
		return nil
	}
	return &all[i]
}

// summarize reads the inodes, chunks and extended attributes of a snapshot in key order, so that
// each metadata page is downloaded once. Looking inodes up by name would visit the pages in random
// order, and download them again and again as soon as they exceed the page cache.
func summarize(ctx context.Context, im cachefs.Image) (all summaries, _ error) {
	const last = ^meta.Ino(0)
	const afterIno = 9 // a key begins with its kind and the inode number
	visit := func(key, value []byte) error {
		k, err := meta.ParseKey(key)
		if err != nil {
			return err
		}
		if k.Kind == meta.KeyInode {
			s, err := summarizeInode(k.Ino, value)
			all = append(all, inodeSummary{k.Ino, s})
			return cmp.Or(err, ctx.Err())
		}
		if s := all.find(k.Ino); s != nil && k.Kind == meta.KeyXattr {
			s.attributes.add(key[afterIno:], value)
		} else if s != nil {
			s.content.add(key[afterIno:], value)
		}
		return nil
	}
	for _, keys := range [][2][]byte{
		{meta.InodeKey(0), meta.InodeKey(last)},
		{meta.ChunkKey(0, 0), meta.ChunkKey(last, 0)},
		{meta.XattrKey(0, ""), meta.XattrKey(last, "")},
	} {
		if err := im.Scan(keys[0], keys[1], visit); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func summarizeInode(ino meta.Ino, value []byte) (summary, error) {
	in, err := meta.DecodeInode(value)
	s, le := summary{mode: in.Mode}, binary.LittleEndian
	s.attributes.add(nil, le.AppendUint32(le.AppendUint32(nil, in.UID), in.GID))
	if !s.isDir() {
		s.attributes.add(nil, le.AppendUint32(le.AppendUint64(nil, uint64(in.Mtime.Sec)), in.Mtime.Nsec))
		s.content.add(nil, le.AppendUint64(le.AppendUint64(nil, uint64(ino)), in.Size))
	}
	return s, err
}
