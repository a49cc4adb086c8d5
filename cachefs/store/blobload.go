package store

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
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
	values, err := c.readSeals(id, groups)
	if err == nil {
		err = b.addSeals(id, groups, &values)
	}
	if err != nil {
		return nil, err
	}
	return b, nil
}

// getUnlocking is like get, but releases c.mu while it reads from Pebble. In a large volume those
// reads often wait for the disk, and must not block other requests.
func (c *blobCache) getUnlocking(id record.BlobID, first, count uint32) (*blob, error) {
	b, err := c.cached(id)
	if err == nil && b == nil {
		b, err = c.loadUnlocking(id)
	}
	if err != nil || b == nil || b.has(first, count) {
		return b, err
	}
	groups := groupsOf(first, count) &^ b.loaded
	c.mu.Unlock()
	values, err := c.readSeals(id, groups)
	c.mu.Lock()
	// Every change first loads its groups into the cached blob. If b is still that blob, the values of
	// the groups that it still lacks are therefore current.
	if err == nil && c.entries[id] == b {
		err = b.addSeals(id, groups&^b.loaded, &values)
	}
	if err != nil {
		return nil, err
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

// allGroups has the bits of all seal groups of a blob.
const allGroups = 1<<sealGroups - 1

// groupsOf returns one bit for each seal group that the blocks [first, first+count) belong to.
func groupsOf(first, count uint32) uint32 {
	if count == 0 {
		return 0
	}
	from, to := first/sealGroup, (first+count-1)/sealGroup+1
	return uint32(uint64(1)<<to - uint64(1)<<from)
}

// sealValues holds the encoded seal groups of a blob. A group that Pebble does not have is nil.
type sealValues [sealGroups][]byte

// readSeals reads some seal groups of a blob from Pebble. It does not need c.mu.
func (c *blobCache) readSeals(id record.BlobID, groups uint32) (values sealValues, err error) {
	if groups == allGroups { // one scan costs less than a lookup for each group
		err = c.db.scanFew(sealKey(id, 0), sealKey(id, sealGroups), func(key, value []byte) error {
			values[key[9]] = nonNil(slices.Clone(value))
			return nil
		})
		return values, err
	}
	for g := range values {
		if groups&(1<<g) == 0 {
			continue
		}
		value, found, err := c.db.get(sealKey(id, g))
		if err != nil {
			return values, err
		}
		if found {
			values[g] = nonNil(value)
		}
	}
	return values, nil
}

// nonNil distinguishes an empty value, which is corrupt, from a missing one.
func nonNil(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// addSeals marks the given groups as loaded, with the seals in values.
func (b *blob) addSeals(id record.BlobID, groups uint32, values *sealValues) error {
	for g, value := range values {
		if groups&(1<<g) == 0 {
			continue
		}
		if value != nil {
			if err := b.decodeSeals(id, g, value); err != nil {
				return err
			}
		}
		b.loaded |= 1 << g
	}
	return nil
}
