package check

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// content collects a replica's metadata in one scan in key order: inodes, names, readdir cookies,
// chunks, orphans, extended attributes, counters, and finally the replica's local keys.
type content struct {
	*replicaCheck
	ctx       context.Context
	path      string // the metadata directory
	inodes    map[meta.Ino]*inode
	owners    map[record.BlobID]*chunk
	blobs     map[record.BlobID]*blob
	slots     map[uint32]record.BlobID
	counters  *meta.Counters
	applied   *store.Checkpoint
	keys      int
	partial   bool // the replica is being rebuilt, so blocks may be missing
	reverting bool // the metadata mixes two states, so files and directories are not checked
	absent    int  // number of chunks with missing blocks

	dir      meta.Ino               // the directory whose names are being scanned
	names    map[uint64]meta.Dirent // entries of dir, by cookie
	nameSums map[uint64]string      // file names in dir, by cookie

	beyondEOF []beyondEOF

	used       uint64 // bytes of blocks and of inline content
	xattrBytes uint64
	xattrSum   *uint64 // the stored sum of xattrBytes, if there is one
	lastIno    meta.Ino
	lastBlob   record.BlobID
	lastCookie uint64
}

// content checks the metadata and, if the log was applied, the arena.
func (r *replicaCheck) content(ctx context.Context) error {
	c := &content{replicaCheck: r, ctx: ctx, path: filepath.Join(r.path, "meta"), inodes: map[meta.Ino]*inode{},
		owners: map[record.BlobID]*chunk{}, blobs: map[record.BlobID]*blob{}, slots: map[uint32]record.BlobID{}}
	if c.reverting = errors.Is(meta.CheckNotReverting(r.store.Get), meta.ErrReverting); c.reverting {
		r.note(c.path, "metadata", "", "a revert is unfinished, so only blocks are checked; a keeper resumes it")
	}
	err := r.store.Scan([]byte{0}, bytes.Repeat([]byte{0xff}, 16), c.key)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.find(c.path, "metadata", "", "scan failed after %s: %v", count(c.keys, "key"), err)
		return nil // keys that were not scanned must not be reported as missing
	}
	c.endNames()
	r.result.Inodes, r.result.Blobs = len(c.inodes), len(c.blobs)
	if len(c.inodes) == 0 && c.counters == nil && len(c.blobs) == 0 {
		r.note(c.path, "metadata", "", "no file system yet")
		c.checkApplied()
		return nil
	}
	if !c.reverting {
		c.checkInodes()
		c.checkCounters()
	}
	c.checkApplied()
	c.checkBlobs()
	return c.arena()
}

// key processes the next key of the scan.
func (c *content) key(key, value []byte) error {
	if c.keys++; c.keys%4096 == 0 && c.ctx.Err() != nil {
		return c.ctx.Err()
	}
	if key[0] >= meta.LocalPrefix {
		return c.local(key, value)
	}
	k, err := meta.ParseKey(key)
	if err == nil {
		err = c.replicated(k, value)
	}
	if err != nil {
		c.find(c.path, "metadata", "key "+meta.Describe(key), "%v", err)
	}
	return nil
}

// replicated processes a key that is the same on all replicas. It returns an error if the entry is
// invalid.
func (c *content) replicated(k meta.Key, value []byte) error {
	if c.reverting && k.Kind != meta.KeyChunk && k.Kind != meta.KeyCounters {
		return nil
	}
	switch k.Kind {
	case meta.KeyInode:
		return c.inode(k.Ino, value)
	case meta.KeyInline:
		return c.inline(k.Ino, value)
	case meta.KeyDirent:
		return c.dirent(k, value)
	case meta.KeyCookie:
		return c.cookie(k, value)
	case meta.KeyChunk:
		return c.chunk(k, value)
	case meta.KeyOrphan:
		return c.orphan(k.Ino, value)
	case meta.KeyXattr:
		return c.xattr(k, value)
	case meta.KeyCounters:
		counters, err := meta.DecodeCounters(value)
		c.counters = &counters
		return err
	case meta.KeySalt:
		if len(value) != 40 {
			return fmt.Errorf("%w: salt of %d bytes", meta.ErrMalformed, len(value))
		}
	}
	return nil
}

// local processes a key that is specific to this replica.
func (c *content) local(key, value []byte) error {
	l, err := store.DecodeLocal(key, value)
	switch {
	case err != nil:
		c.find(c.path, "metadata", fmt.Sprintf("key %x", key), "%v", err)
	case l.Incomplete:
		c.partial = true
	case l.Applied != nil:
		c.applied = l.Applied
	case l.Residency != nil:
		c.residency(l.Residency)
	case l.Seals != nil:
		c.seals(l.Seals)
	case l.Eviction != nil && c.blobs[l.Eviction.Blob] != nil:
		c.blobs[l.Eviction.Blob].evicted = l.Eviction.Blocks
	}
	return nil
}

// checkApplied compares the applied index in the metadata with the position that replaying the log
// reached.
func (c *content) checkApplied() {
	switch at := c.store.Position(); {
	case c.applied == nil:
		if at.Index > 0 {
			c.find(c.path, "metadata", "applied index", "is missing, but the checkpoint is at index %d", at.Index)
		}
	case c.replayed && *c.applied != at:
		c.find(c.path, "metadata", "applied index", "is %d (%+v), but replaying the log ends at %d (%+v)",
			c.applied.Index, c.applied.Acceptance, at.Index, at.Acceptance)
	}
}

// checkCounters compares the volume's counters with the scanned metadata.
func (c *content) checkCounters() {
	n := c.counters
	if n == nil {
		c.find(c.path, "metadata", "key counters", "is missing: the volume has no file system that could be mounted")
		return
	}
	below := func(what string, next, last uint64) {
		if next <= last {
			c.find(c.path, "counters", "next "+what, "is %d, but %d is in use: numbers would be allocated twice", next, last)
		}
	}
	below("inode", n.NextIno, uint64(c.lastIno))
	below("blob", n.NextBlob, uint64(c.lastBlob))
	below("cookie", n.NextCookie, max(c.lastCookie, 2))
	if n.NextCookie >= 1<<63 {
		c.find(c.path, "counters", "next cookie", "is %d, which exceeds the 63 bits of a readdir cookie", n.NextCookie)
	}
	if n.Used != c.used {
		c.find(c.path, "counters", "used", "the counter is %d bytes, but files use %d", n.Used, c.used)
	}
	if c.xattrSum != nil && *c.xattrSum != c.xattrBytes {
		c.find(c.path, "counters", "attributes", "the counter is %d bytes, but extended attributes use %d", *c.xattrSum, c.xattrBytes)
	}
	if n.Inodes != uint64(len(c.inodes)) {
		c.find(c.path, "counters", "inodes", "the counter is %d, but %d inodes exist", n.Inodes, len(c.inodes))
	}
}
