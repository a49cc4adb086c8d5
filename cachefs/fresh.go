package cachefs

import "github.com/remora-storage/remora/cachefs/record"

// maxHighWater limits the number of blobs whose highest written block is tracked. Tracking only
// matters for blobs that are being written sequentially.
const maxHighWater = 4096

// fresh reports whether no record has ever written to the blob at or after block first, or punched
// the blob. A replica may write data to such blocks before the record is durable. fresh returns
// false for blobs that this process did not create.
func (c *change) fresh(blob record.BlobID, first uint32) bool {
	top, known := c.fs.highWater[blob]
	known = known || uint64(blob) >= uint64(c.fs.counters.NextBlob)
	for i := range c.rec.Ops {
		if o := &c.rec.Ops[i]; o.Blob == blob {
			known = known && o.Kind == record.WriteBlocks
			top = max(top, o.First+o.Count)
		}
	}
	return known && first >= top
}

// refreshHighWater updates FS.highWater with the change's block operations. Blob IDs from made
// upward were created by this change.
func (c *change) refreshHighWater(made uint64) {
	highWater := c.fs.highWater
	for i := range c.rec.Ops {
		o := &c.rec.Ops[i]
		top, known := highWater[o.Blob]
		switch {
		case o.Kind != record.WriteBlocks:
			delete(highWater, o.Blob)
		case known:
			highWater[o.Blob] = max(top, o.First+o.Count)
		case uint64(o.Blob) >= made && o.First+o.Count < record.ChunkBlocks && !c.punched(o.Blob):
			evictIfFull(highWater, maxHighWater)
			highWater[o.Blob] = o.First + o.Count
		}
	}
}

// punched reports whether the change punches or frees the blob.
func (c *change) punched(blob record.BlobID) bool {
	for i := range c.rec.Ops {
		if c.rec.Ops[i].Blob == blob && c.rec.Ops[i].Kind != record.WriteBlocks {
			return true
		}
	}
	return false
}

// evictIfFull deletes an arbitrary entry of m if m has reached the limit.
func evictIfFull[K comparable, V any](m map[K]V, most int) {
	if len(m) < most {
		return
	}
	for k := range m {
		delete(m, k)
		return
	}
}
