package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// evictedPrefix, followed by a blob ID, is the key of that blob's Eviction.
const evictedPrefix = meta.LocalPrefix + 5

// Eviction lists the blocks of a blob that were evicted from the arena.
type Eviction struct {
	Blob   record.BlobID
	Last   meta.Change // the blob's last change when the entry was written
	Blocks meta.Bitmap
}

func evictedKey(id record.BlobID) []byte {
	return binary.BigEndian.AppendUint64([]byte{evictedPrefix}, uint64(id))
}

func (e *Eviction) append(b []byte) []byte {
	le := binary.LittleEndian
	return e.Blocks.Append(le.AppendUint64(le.AppendUint64(b, uint64(e.Last.Epoch)), uint64(e.Last.Seq)))
}

func decodeEviction(key, value []byte) (Eviction, error) {
	if len(key) != 9 || len(value) != 16+32 {
		return Eviction{}, fmt.Errorf("%w: invalid eviction entry of %d bytes", ErrCorrupt, len(value))
	}
	le := binary.LittleEndian
	last := meta.Change{Epoch: record.Epoch(le.Uint64(value)), Seq: record.Seq(le.Uint64(value[8:]))}
	return Eviction{Blob: keyBlob(key), Last: last, Blocks: meta.DecodeBitmap(value[16:])}, nil
}

// saveEvicted writes the blob's Eviction entry, or deletes it if no block is evicted.
func (b *blob) saveEvicted(to pebble.Writer, id record.BlobID, o *pebble.WriteOptions) error {
	e, had := Eviction{Last: b.last, Blocks: b.evicted.Or(b.returned)}, b.marked
	if b.marked = !e.Blocks.IsZero(); b.marked {
		return to.Set(evictedKey(id), e.append(nil), o)
	} else if had {
		return to.Delete(evictedKey(id), o)
	}
	return nil
}

// markedBlobs appends to ids the next few blobs that have an Eviction, beginning at from.
func (db *metaDB) markedBlobs(from record.BlobID, ids []record.BlobID) ([]record.BlobID, error) {
	err := db.scan(evictedKey(from), []byte{evictedPrefix + 1}, func(key, _ []byte) error {
		if ids = append(ids, keyBlob(key)); len(ids) == 1024 {
			return errStopScan
		}
		return nil
	})
	if errors.Is(err, errStopScan) {
		err = nil
	}
	return ids, err
}

// repairEvictions corrects outdated marks. Install, and older releases without eviction, modify blobs
// without updating their marks. For such blobs, the arena's contents decide which blocks are still evicted.
func (s *Evictor) repairEvictions() error {
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	return s.Scan([]byte{evictedPrefix}, []byte{evictedPrefix + 1}, func(key, value []byte) error {
		e, err := decodeEviction(key, value)
		if err != nil {
			return err
		}
		b, err := s.blobs.get(e.Blob, 0, 0)
		if err != nil {
			return err
		} else if b == nil {
			return s.db.pebble.Delete(key, pebble.NoSync)
		}
		if b.last != e.Last || b.evicted.And(b.present) != b.evicted {
			return s.keepHoles(e.Blob, b)
		}
		return nil
	})
}

// keepHoles clears the eviction marks of blocks that are valid in the arena or no longer belong to
// the blob. s.blobs.mu must be held.
func (s *Evictor) keepHoles(id record.BlobID, b *blob) error {
	if _, err := s.blobs.get(id, 0, record.ChunkBlocks); err != nil {
		return err
	}
	buf := make([]byte, record.BlockSize)
	for _, i := range list(b.evicted) {
		seal := b.seal(i)
		if seal == nil || s.arena.read(b.slot, i, buf) != nil || record.Checksum(buf) == seal.CRC {
			b.evicted.Clear(i)
		}
	}
	return b.saveEvicted(s.db.pebble, id, pebble.NoSync)
}
