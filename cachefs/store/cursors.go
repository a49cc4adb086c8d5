package store

import (
	"bytes"
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
)

// cursors reads short key ranges with one long-lived iterator for each key prefix.
//
// An upload or a restore looks up several keys for every chunk, mostly in ascending order. A point
// lookup searches every level of the LSM tree again, so its cost grows with the size of the volume.
// An iterator whose bounds move a little forward continues from its current position instead.
// Pebble does not do that for a seek with a limit.
//
// An iterator does not see later writes, so the database must be changed only through commit.
type cursors struct {
	db *pebble.DB

	mu        sync.Mutex
	iterators map[byte]*pebble.Iterator // by the first byte of the keys
	closed    bool
}

func newCursors(db *pebble.DB) *cursors {
	return &cursors{db: db, iterators: map[byte]*pebble.Iterator{}}
}

// ReadInOrder calls pass, and makes lookups cheaper during that call if they visit the chunks in
// ascending order. It is meant for a store that nothing else uses, because the lookups of all
// goroutines then take turns.
func (s *Store) ReadInOrder(pass func() error) error {
	c := newCursors(s.db.pebble)
	s.applyMu.Lock() // no commit may be in progress
	first := s.db.cursors.CompareAndSwap(nil, c)
	s.applyMu.Unlock()
	if !first {
		return pass()
	}
	err := pass()
	err = errors.Join(err, c.close())
	s.db.cursors.Store(nil)
	return err
}

// cursorsFor returns the cursors that serve a key, or nil if the key needs a point lookup.
func (db *metaDB) cursorsFor(key []byte) *cursors {
	c := db.cursors.Load()
	if c == nil || len(key) == 0 {
		return nil
	}
	// The other local keys are also written without commit.
	if p := key[0]; db.readOnly || p < meta.LocalPrefix || p == residencyPrefix || p == sealPrefix {
		return c
	}
	return nil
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
	it.SetBounds(lower, upper)
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err == nil {
			err = visit(it.Key(), value)
		}
		if err != nil {
			break
		}
	}
	if it.Error() != nil || c.closed {
		delete(c.iterators, lower[0])
		if err := it.Close(); err != nil { // the iterator's error
			return err
		}
	}
	return err
}

// get returns a copy of the value of a key.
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

// commit commits a batch, and discards the iterators so that later reads see it.
func (c *cursors) commit(batch *pebble.Batch) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Join(c.discard(), batch.Commit(pebble.NoSync))
}

// close must be called before the database is closed. Later reads keep no iterator.
func (c *cursors) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return c.discard()
}

// discard closes all iterators. c.mu must be held.
func (c *cursors) discard() (err error) {
	for _, it := range c.iterators {
		err = errors.Join(err, it.Close())
	}
	clear(c.iterators)
	return err
}
