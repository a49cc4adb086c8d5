package dir

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/tiering/bucket"
)

// PageSize is the number of objects that one call of List returns at most.
const PageSize = 1000

// List implements bucket.Lister. Keys are in ascending order, and the token is the last key returned.
// An empty folder lists the whole bucket.
func (s *Store) List(ctx context.Context, folder, token string) (page []bucket.Object, next string, _ error) {
	if folder != "" {
		if !fs.ValidPath(folder) || folder == "." {
			return nil, "", ErrInvalidKey
		}
		folder += "/"
	}
	if err := s.walk(ctx, folder, token, &page); err != nil {
		return nil, "", s.classify(err)
	} else if len(page) == PageSize {
		next = page[PageSize-1].Key
	}
	return page, next, nil
}

// walk appends the objects whose keys start with prefix and follow after, until the page is full.
func (s *Store) walk(ctx context.Context, prefix, after string, page *[]bucket.Object) error {
	names, err := s.fs.List(path.Join(s.root, objectsDir, prefix))
	if err = cmp.Or(ctx.Err(), s.Err(), err); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil // a NAS may add files of its own
	} else if err != nil {
		return err
	}
	for i, name := range names {
		if stem, isObject := strings.CutSuffix(name, suffix); isObject {
			names[i] = prefix + stem
		} else {
			names[i] = prefix + name + "/"
		}
	}
	slices.Sort(names)
	for _, key := range names {
		switch isDir := strings.HasSuffix(key, "/"); {
		case len(*page) == PageSize:
			return nil
		case isDir && (key > after || strings.HasPrefix(after, key)):
			err = s.walk(ctx, key, after, page)
		case !isDir && key > after:
			var stat fs.FileInfo
			if stat, err = s.fs.Stat(path.Join(s.root, objectsDir, key+suffix)); err == nil {
				*page = append(*page, bucket.Object{Key: key, Size: max(stat.Size()-headerSize, 0)})
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
