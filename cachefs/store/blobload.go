package store

import (
	"errors"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// get returns a blob with the seals of blocks [first, first+count) loaded, or nil if this replica
// has no part of the blob. c.mu must be held for writing.
func (c *blobCache) get(id record.BlobID, first, count uint32) (*blob, error) {
	b, err := c.cached(id)
	if err == nil && b == nil {
		var r *residency
		if r, err = c.readResidency(id); r != nil {
			b, err = c.addStored(id, *r)
		}
	}
	if err != nil || b == nil || b.has(first, count) {
		return b, err
	}
	groups := groupsOf(first, count) &^ b.loaded
	var values sealValues
	if err := c.db.readSeals(id, &b.residency, groups, &values); err != nil {
		return nil, c.db.checkSealError(err)
	}
	b.addSeals(groups, &values)
	return b, nil
}

// getUnlocking is like get, but releases c.mu while it reads from Pebble or the seal file. In a large
// volume those reads often wait for the disk, and must not block other requests.
func (c *blobCache) getUnlocking(id record.BlobID, first, count uint32) (*blob, error) {
	return c.getAhead(id, first, count, nil)
}

// getAhead is like getUnlocking. If it has to read the seal file and ahead is not nil, it first starts
// reading the blocks from that arena, so that the disk serves both reads in parallel.
func (c *blobCache) getAhead(id record.BlobID, first, count uint32, ahead *arena) (*blob, error) {
	b, err := c.cached(id)
	if err == nil && b == nil {
		b, err = c.loadUnlocking(id)
	}
	if err != nil || b == nil || b.has(first, count) {
		return b, err
	}
	groups, r := groupsOf(first, count)&^b.loaded, b.residency
	c.mu.Unlock()
	if ahead != nil && groups&r.filed.Groups != 0 && count <= sealGroup {
		_ = ahead.file.Prefetch(offset(r.slot, first), int64(count)*record.BlockSize) // only a hint
	}
	var values sealValues
	err = c.db.readSeals(id, &r, groups, &values)
	c.mu.Lock()
	// Every change first loads its groups into the cached blob. If b is still that blob, the values of
	// the groups that it still lacks are therefore current.
	if err == nil && c.entries[id] == b {
		b.addSeals(groups&^b.loaded, &values)
	}
	// A change to another group of the page also causes a mismatch, so only get can report one.
	if err != nil && !errors.Is(err, sealfile.ErrMismatch) {
		return nil, c.db.checkSealError(err)
	}
	return c.get(id, first, count)
}

// loadUnlocking adds a blob that is not cached, and releases c.mu while it reads the residency.
func (c *blobCache) loadUnlocking(id record.BlobID) (*blob, error) {
	saves := c.saves
	c.mu.Unlock()
	r, err := c.readResidency(id)
	c.mu.Lock()
	// A changed blob stays in c.entries until it is saved.
	switch {
	case err != nil:
		return nil, err
	case c.saves != saves || c.entries[id] != nil:
		return c.get(id, 0, 0)
	case r == nil:
		return nil, nil
	}
	return c.addStored(id, *r)
}

// cached returns a blob if its residency is in memory, and otherwise nil.
func (c *blobCache) cached(id record.BlobID) (*blob, error) {
	if b, ok := c.entries[id]; ok {
		return b, nil
	}
	if r, ok := c.residencies[id]; ok {
		return c.addStored(id, r)
	}
	return nil, nil
}

// addStored adds a blob without unsaved changes to the cache.
func (c *blobCache) addStored(id record.BlobID, r residency) (*blob, error) {
	evicted, err := c.loadEvicted(id)
	if err != nil {
		return nil, err
	}
	b := &blob{residency: r, evicted: evicted, marked: !evicted.IsZero()}
	c.add(id, b)
	return b, nil
}

// readResidency returns a blob's residency in Pebble, or nil if there is none. It does not need c.mu.
func (c *blobCache) readResidency(id record.BlobID) (*residency, error) {
	v, found, err := c.db.get(residencyKey(id))
	if err != nil || !found {
		return nil, err
	}
	r, err := decodeResidency(v)
	if err != nil {
		return nil, err
	}
	return &r, nil
}

// groupsOf returns the seal groups that the blocks [first, first+count) belong to.
func groupsOf(first, count uint32) sealfile.Groups {
	if count == 0 {
		return 0
	}
	from, to := first/sealGroup, (first+count-1)/sealGroup+1
	return sealfile.Groups(uint64(1)<<to - uint64(1)<<from)
}

// sealValues holds seal groups of a blob. A group that the store does not have is nil.
type sealValues = [sealGroups]*sealfile.Group

// readSeals reads some seal groups of a blob with the residency r.
func (db *metaDB) readSeals(id record.BlobID, r *residency, groups sealfile.Groups, dst *sealValues) error {
	if err := db.seals.Read(r.location(id), r.filed, groups, dst); err != nil {
		return err
	}
	if groups &^= r.filed.Groups; groups == sealfile.AllGroups { // one scan costs less than 32 lookups
		return db.scanFew(sealKey(id, 0), sealKey(id, sealGroups), decodeSealsTo(dst))
	}
	for g := range groups.All() {
		value, found, err := db.get(sealKey(id, g))
		if err == nil && found {
			dst[g], err = decodeSeals(id, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// decodeSealsTo returns a visitor for the seal keys of one blob.
func decodeSealsTo(dst *sealValues) func(key, value []byte) error {
	return func(key, value []byte) (err error) {
		dst[key[9]], err = decodeSeals(keyBlob(key), value)
		return err
	}
}

// addSeals marks the given groups as loaded, with the seals in values.
func (b *blob) addSeals(groups sealfile.Groups, values *sealValues) {
	for g := range groups.All() {
		if b.seals[g] = values[g]; values[g] != nil && !b.filed.Groups.Has(g) {
			b.stored |= 1 << g
		}
	}
	b.loaded |= groups
}

// concurrentLoads is the number of blobs that loadBlobs reads at a time.
const concurrentLoads = 32

// loadBlobs caches the residencies and the seals that entries will change, if the disk has latency. Applying the
// entries would read them one after another.
func (s *Store) loadBlobs(entries []Entry) {
	if !s.arena.load.HasLatency() {
		return
	}
	var missing []*record.BlockOp
	for _, e := range entries {
		for i := 0; e.Record != nil && i < len(e.Record.Ops); i++ {
			if o := &e.Record.Ops[i]; !o.Fresh && !s.SealsInMemory(o.Blob, o.First, o.Count) {
				missing = append(missing, o)
			}
		}
	}
	var loads sync.WaitGroup
	for part := range slices.Chunk(missing, len(missing)/concurrentLoads+1) {
		loads.Go(func() {
			for _, o := range part {
				_, _ = s.Seals(o.Blob, o.First, o.Count) // applying the operation reports any error
			}
		})
	}
	loads.Wait()
}

// findFreedSeals finds out which seal groups Pebble has for the sparse blobs that were freed. One seek
// costs much less than deleting 32 keys that mostly do not exist. Store.applyMu must be held.
func (c *blobCache) findFreedSeals(touched map[record.BlobID]*blob) error {
	var ids []record.BlobID
	c.mu.RLock()
	for id, b := range touched {
		if b.sparse && b.loaded|b.filed.Groups != sealfile.AllGroups {
			ids = append(ids, id)
		}
	}
	if c.mu.RUnlock(); len(ids) == 0 {
		return nil
	}
	slices.Sort(ids)
	keys := newCursors(c.db.pebble)
	for _, id := range ids {
		var found sealfile.Groups
		err := keys.scan(sealKey(id, 0), sealKey(id, sealGroups), func(key, _ []byte) error {
			found |= 1 << key[9]
			return nil
		})
		if err != nil {
			return errors.Join(c.db.checkReadError(err), keys.close())
		}
		c.mu.Lock()
		touched[id].stored, touched[id].loaded = found, sealfile.AllGroups
		c.mu.Unlock()
	}
	return keys.close()
}
