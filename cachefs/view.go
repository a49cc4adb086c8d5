package cachefs

import (
	"bytes"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// view reads the newest metadata of the volume. It looks in the caches first, then in the overlay,
// and last in the store.
//
// All methods require FS.mu, held at least for reading, or FS.changeMu in its place. The overlay and
// names change only while both are held.
type view struct {
	state State
	over  overlay
	cache metaCache
	names newNames
}

// get returns the newest value of a key. FS.mu must be held.
func (v *view) get(key []byte) ([]byte, bool, error) {
	if value, deleted, ok := v.over.get(key); ok {
		return value, !deleted, nil
	}
	return v.state.Get(key)
}

// scan calls visit with the newest value of each key in [lower, upper), in order, until visit
// returns false. FS.mu must be held.
func (v *view) scan(lower, upper []byte, visit func(key, value []byte) (bool, error)) error {
	over := overCursor{over: &v.over, next: lower, upper: upper}
	more := true
	// upTo visits the remaining overlay keys below key, or all of them if key is nil.
	upTo := func(key []byte) (err error) {
		for more && err == nil {
			e := over.peek()
			if e == nil || key != nil && bytes.Compare(e.key, key) >= 0 {
				break
			}
			if over.pop(); !e.deleted {
				more, err = visit(e.key, e.value)
			}
		}
		return err
	}
	err := v.state.Scan(lower, upper, func(key, value []byte) error {
		if err := upTo(key); err != nil {
			return err
		}
		if !more {
			return errStop
		}
		if e := over.peek(); e != nil && bytes.Equal(e.key, key) {
			if over.pop(); e.deleted {
				return nil
			}
			value = e.value
		}
		var err error
		if more, err = visit(key, value); err == nil && !more {
			err = errStop
		}
		return err
	})
	if err != nil {
		return ignoreStop(err)
	}
	return upTo(nil)
}

// inode returns the newest state of an inode, or ESTALE if it does not exist. FS.mu must be held at
// least for reading.
func (v *view) inode(ino meta.Ino) (meta.Inode, error) {
	in, ok := v.cache.inode(ino)
	if ok {
		return in, nil
	}
	b, ok, err := v.get(meta.InodeKey(ino))
	if err != nil {
		return meta.Inode{}, err
	}
	if !ok {
		return meta.Inode{}, syscall.ESTALE
	}
	if in, err = meta.DecodeInode(b); err == nil {
		v.cache.putInode(ino, in)
	}
	return in, err
}

// chunk returns the newest state of a chunk. The blob ID is 0 if the chunk is a hole. FS.mu must be
// held at least for reading.
func (v *view) chunk(id chunkID) (meta.Chunk, error) {
	c, ok := v.cache.chunk(id)
	if ok {
		return c, nil
	}
	b, ok, err := v.get(meta.ChunkKey(id.ino, id.index))
	if err != nil || !ok {
		return meta.Chunk{}, err
	}
	if c, err = meta.DecodeChunk(b); err == nil {
		v.cache.putChunk(id, c)
	}
	return c, err
}

// dirent looks up a name and returns ENOENT if it does not exist. Negative results are cached too,
// because the kernel looks up a name before creating it. FS.mu must be held.
func (v *view) dirent(parent meta.Ino, name string) (meta.Dirent, error) {
	id := nameID{parent, name}
	if v.names.excludes(id) {
		return meta.Dirent{}, syscall.ENOENT
	}
	d, ok := v.cache.dirent(id)
	if !ok {
		b, found, err := v.get(meta.DirentKey(parent, name))
		if err != nil {
			return meta.Dirent{}, err
		}
		if found {
			if d, err = meta.DecodeDirent(b); err != nil {
				return meta.Dirent{}, err
			}
		}
		id.name = strings.Clone(name) // name may alias the request buffer
		v.cache.putDirent(id, d)
	}
	if d.Ino == 0 {
		return meta.Dirent{}, syscall.ENOENT
	}
	return d, nil
}

// directory returns an inode that must be a directory and must not have been removed.
func (v *view) directory(ino meta.Ino) (meta.Inode, error) {
	in, err := v.inode(ino)
	switch {
	case err != nil:
	case in.Mode&syscall.S_IFMT != syscall.S_IFDIR:
		err = syscall.ENOTDIR
	case in.Nlink == 0:
		err = syscall.ENOENT
	}
	return in, err
}

// regular returns an inode that must be a regular file.
func (v *view) regular(ino meta.Ino) (meta.Inode, error) {
	in, err := v.inode(ino)
	if err == nil && in.Mode&syscall.S_IFMT != syscall.S_IFREG {
		err = syscall.EINVAL
		if in.Mode&syscall.S_IFMT == syscall.S_IFDIR {
			err = syscall.EISDIR
		}
	}
	return in, err
}

// inline returns the data of a small file or the target of a symlink. FS.mu must be held.
func (v *view) inline(ino meta.Ino) ([]byte, error) {
	b, _, err := v.get(meta.InlineKey(ino))
	return b, err
}
