package store

import (
	"bytes"
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// cursors reads short key ranges from a database that never changes, with one long-lived iterator
// for each key prefix.
//
// An upload looks up several keys for every chunk, mostly in ascending order. A point lookup
// searches every level of the LSM tree again, so its cost grows with the size of the volume. An
// iterator that seeks a little forward continues from its current position instead.
type cursors struct {
	db *pebble.DB

	mu        sync.Mutex
	iterators map[byte]*pebble.Iterator // by the first byte of the keys
}

func newCursors(db *pebble.DB) *cursors {
	return &cursors{db: db, iterators: map[byte]*pebble.Iterator{}}
}

// scan calls visit for the keys in [lower, upper). visit must not use c.
func (c *cursors) scan(lower, upper []byte, visit func(key, value []byte) error) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	it := c.iterators[lower[0]]
	if it == nil {
		if it, err = c.db.NewIter(nil); err != nil {
			return err
		}
		c.iterators[lower[0]] = it
	}
	// The limit stops the iterator from skipping over any number of deleted keys. It is only a
	// hint, so the key is compared too.
	for state := it.SeekGEWithLimit(lower, upper); state == pebble.IterValid; state = it.NextWithLimit(upper) {
		if bytes.Compare(it.Key(), upper) >= 0 {
			break
		}
		value, err := it.ValueAndErr()
		if err != nil {
			break
		}
		if err := visit(it.Key(), value); err != nil {
			return err
		}
	}
	if it.Error() == nil {
		return nil
	}
	delete(c.iterators, lower[0])
	return it.Close() // returns the iterator's error
}

// get returns a copy of the value of a key. It stops the scan at the first match, because a call
// of Next would make Pebble start the following seek from scratch.
func (c *cursors) get(key []byte) (value []byte, ok bool, err error) {
	err = c.scan(key, append(key[:len(key):len(key)], 0), func(_, v []byte) error {
		value, ok = bytes.Clone(v), true
		return errStopScan
	})
	if errors.Is(err, errStopScan) {
		err = nil
	}
	return value, ok, err
}

// close must be called before the database is closed.
func (c *cursors) close() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, it := range c.iterators {
		err = errors.Join(err, it.Close())
	}
	clear(c.iterators)
	return err
}
