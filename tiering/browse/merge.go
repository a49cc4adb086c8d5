package browse

import (
	"bytes"
	"context"
	"errors"
	"iter"

	"github.com/remora-storage/remora/cachefs"
)

// keyRange is the keys from lower up to, but excluding, upper.
type keyRange struct{ lower, upper []byte }

// row is a metadata key and its value. The zero value means that a snapshot lacks the key.
type row struct{ key, value []byte }

// afterIno is the length of a key's kind and inode number.
const afterIno = 9

var errStopped = errors.New("scan stopped")

// merge scans a range of each image, and visits the rows in order, in pairs. Keys are compared
// without their first skip bytes. The rows are valid only during the visit.
func merge(ctx context.Context, images [2]cachefs.Image, ranges [2]keyRange, skip int, visit func(was, is row) error) error {
	var scanErr error
	next, stop := iter.Pull(func(yield func(row) bool) {
		scanErr = images[1].Scan(ranges[1].lower, ranges[1].upper, func(key, value []byte) error {
			if !yield(row{key, value}) {
				return errStopped
			}
			return nil
		})
	})
	defer stop()
	is, more := next()
	// advance visits the rows of the second image that precede was, or all of them for the zero row.
	advance := func(was row) error {
		for ; more && (was.key == nil || bytes.Compare(is.key[skip:], was.key[skip:]) < 0); is, more = next() {
			if err := errors.Join(ctx.Err(), visit(row{}, is)); err != nil {
				return err
			}
		}
		return errors.Join(ctx.Err(), scanErr)
	}
	err := images[0].Scan(ranges[0].lower, ranges[0].upper, func(key, value []byte) error {
		was := row{key, value}
		if err := advance(was); err != nil {
			return err
		} else if !more || !bytes.Equal(is.key[skip:], key[skip:]) {
			return visit(was, row{})
		}
		err := visit(was, is)
		is, more = next()
		return err
	})
	if err != nil {
		return err
	}
	return advance(row{})
}
