package emulated

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/tiering/bucket"
)

// register is an object that is stored as a stub and a directory of entries.
type register struct {
	end *Endpoint
	key string
}

func (r register) directory() string { return r.key + directorySuffix }

func (r register) keyOf(e entry) string { return r.directory() + "/" + e.String() }

// entries is a listing of a register's directory, in ascending order of ballots.
type entries []entry

// list ignores other names, such as the temporary files of a server.
func (r register) list(ctx context.Context) (all entries, _ error) {
	for token := ""; ; {
		objects, next, err := r.end.store.List(ctx, r.directory(), token)
		if err != nil {
			return nil, err
		}
		for _, o := range objects {
			if e, ok := parseEntry(strings.TrimPrefix(o.Key, r.directory()+"/")); ok {
				all = append(all, e)
			}
		}
		if token = next; token == "" {
			slices.SortStableFunc(all, func(a, b entry) int { return a.ballot.compare(b.ballot) })
			return all, nil
		}
	}
}

// highest returns the entry with the highest ballot among those of the given steps, or the zero
// entry.
func (all entries) highest(steps ...step) entry {
	for _, e := range slices.Backward(all) {
		if slices.Contains(steps, e.step) {
			return e
		}
	}
	return entry{}
}

// A version is considered lost when this many listings in a row lead to it and not to its content.
// A concurrent write has that effect on a single listing. A wrong verdict fails a read, but cannot
// make a write succeed.
const lostAfter = 4

// errLost is the error for a register whose entries were deleted by something other than Remora.
var errLost = fmt.Errorf("%w (its newest version is missing from the directory with the suffix %s)",
	bucket.ErrCorrupt, directorySuffix)

// read finds the committed version and calls fetch with the key of its content. fetch must request
// that object, because only its existence proves that the listing was complete.
func (r register) read(ctx context.Context, fetch func(key string, v version) error) (version, error) {
	var last version
	for tries, repeats := 0, 0; tries < 4*lostAfter; tries++ {
		all, err := r.list(ctx)
		if err != nil {
			return version{}, err
		}
		v := all.highest(commit).version
		if v != (version{}) {
			if err := fetch(r.keyOf(v.content()), v); !errors.Is(err, bucket.ErrNotFound) {
				return v, err
			}
		}
		if v != last {
			last, repeats = v, 0
		}
		if repeats++; repeats == lostAfter {
			return v, errLost
		}
	}
	return version{}, errContended
}

func (r register) probe(ctx context.Context) func(string, version) error {
	return func(key string, _ version) error {
		_, err := r.end.store.Head(ctx, key)
		return err
	}
}

func (r register) head(ctx context.Context) (bucket.Info, error) {
	switch v, err := r.read(ctx, r.probe(ctx)); {
	case errors.Is(err, errLost):
		return bucket.Info{ETag: v.lostTag()}, nil
	case err != nil:
		return bucket.Info{}, err
	case v.deleted:
		return bucket.Info{}, bucket.ErrNotFound
	default:
		return v.info(), nil
	}
}

func (r register) get(ctx context.Context, p []byte, offset int64, same bucket.ETag) (n int, _ bucket.Info, _ error) {
	v, err := r.read(ctx, func(key string, v version) (err error) {
		if n = 0; v.size == 0 || same != "" && same != v.tag() {
			return r.probe(ctx)(key, v)
		}
		var stored bucket.Info
		if n, stored, err = r.end.store.Get(ctx, key, p, offset, ""); err == nil && stored.Size != v.size {
			return bucket.ErrCorrupt
		}
		return err
	})
	switch {
	case err != nil:
		return 0, bucket.Info{}, err
	case v.deleted:
		return 0, bucket.Info{}, bucket.ErrNotFound
	case same != "" && same != v.tag():
		return 0, bucket.Info{}, bucket.ErrChanged
	}
	return n, v.info(), nil
}
