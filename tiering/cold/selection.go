package cold

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
)

// ErrBadPath means that a path does not name a file or directory of the volume.
var ErrBadPath = errors.New("invalid path")

// selection is the whole volume, a directory tree or a file.
type selection struct {
	s   *store.Store
	top meta.Dirent
}

// selectPath resolves a path relative to the volume's root. It does not follow symbolic links,
// whose targets have a meaning only in the pod's mount namespace.
func selectPath(s *store.Store, name string) (selection, error) {
	at, walked := meta.Dirent{Ino: meta.Root, Type: syscall.DT_DIR}, "/"
	for part := range strings.FieldsFuncSeq(path.Clean("/"+name), func(r rune) bool { return r == '/' }) {
		value, found, err := s.Get(meta.DirentKey(at.Ino, part))
		if err == nil && !found {
			err = fmt.Errorf("%w %q: %s has no entry %q; give an existing file or directory, "+
				"relative to the volume's root and without the mount point", ErrBadPath, name, walked, part)
		}
		if err == nil {
			at, err = meta.DecodeDirent(value)
		}
		if walked = path.Join(walked, part); err == nil && at.Type == syscall.DT_LNK {
			err = fmt.Errorf("%w %q: %s is a symbolic link; give the path of its target instead", ErrBadPath, name, walked)
		}
		if err != nil {
			return selection{}, err
		}
	}
	return selection{s, at}, nil
}

// each calls visit once for every chunk of the selection. Only Ino, Chunk, Blob and Blocks are set.
func (sel selection) each(ctx context.Context, visit func(store.Want) error) error {
	chunk := func(key, value []byte) error {
		k, errKey := meta.ParseKey(key)
		row, err := meta.DecodeChunk(value)
		if err = errors.Join(errKey, err); err != nil || row.Blob == 0 {
			return err
		}
		return visit(store.Want{Ino: k.Ino, Chunk: k.Number, Blob: row.Blob, Blocks: row.Blocks})
	}
	if sel.top.Ino == meta.Root {
		lower, upper := meta.ChunkRange()
		return sel.scan(ctx, lower, upper, chunk)
	}
	seen := map[meta.Ino]bool{} // files with several names, and directories, which may be moved
	var walk func(meta.Ino, uint8) error
	walk = func(ino meta.Ino, kind uint8) error {
		value, found, err := sel.s.Get(meta.InodeKey(ino))
		if err != nil || !found || seen[ino] {
			return err
		}
		in, err := meta.DecodeInode(value)
		if err != nil {
			return err
		}
		if kind == syscall.DT_DIR || in.Nlink > 1 {
			seen[ino] = true
		}
		if kind != syscall.DT_DIR {
			return sel.scan(ctx, meta.ChunkKey(ino, 0), meta.ChunkKey(ino+1, 0), chunk)
		}
		return sel.scan(ctx, meta.CookieKey(ino, 0), meta.CookieKey(ino+1, 0), func(key, value []byte) error {
			e, err := meta.DecodeCookieEntry(key, value)
			if err != nil {
				return err
			}
			return walk(e.Ino, e.Type)
		})
	}
	return walk(sel.top.Ino, sel.top.Type)
}

var errPageFull = errors.New("page is full")

// scan is like Store.Scan, but reads in pages, so that no store iterator is open during a visit.
func (sel selection) scan(ctx context.Context, lower, upper []byte, visit func(key, value []byte) error) error {
	for more := true; more; {
		var page [][2]string
		err := sel.s.Scan(lower, upper, func(key, value []byte) error {
			if page = append(page, [2]string{string(key), string(value)}); len(page) == 256 {
				lower = []byte(string(key) + "\x00")
				return errPageFull
			}
			return nil
		})
		if more = errors.Is(err, errPageFull); err != nil && !more {
			return err
		}
		for _, row := range page {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := visit([]byte(row[0]), []byte(row[1])); err != nil {
				return err
			}
		}
	}
	return nil
}
