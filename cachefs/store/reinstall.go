package store

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// Reuse tells Reinstall which local blocks are current.
type Reuse struct {
	// Seals returns the names and checksums that the wanted blocks have in the new state.
	Seals func(Want) ([]record.Seal, error)
	// Verify compares each block that is kept with its checksum. It is required unless the store was
	// closed at Config.Checkpoint, because a later record may have overwritten a block but not its seal.
	Verify bool
}

// Reinstall is like Install, but the store may also hold a newer state, or one that has diverged. The two
// histories must not have used the same epoch for different owners.
func Reinstall(cfg Config, at Checkpoint, next func() (key, value []byte, err error), reuse Reuse) error {
	in := &install{reuse: &comparison{Reuse: reuse}, revised: map[record.BlobID]residency{}}
	if reuse.Verify {
		arena, err := cfg.FS.Open(filepath.Join(cfg.Dir, "arena"))
		if err == nil {
			defer arena.Close()
			in.reuse.arena, in.reuse.chunk = arena, make([]byte, record.ChunkSize)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return in.into(cfg, at, next)
}

// comparison is the state of Reinstall.
type comparison struct {
	Reuse
	arena io.ReaderAt // nil if no block can be verified
	chunk []byte
}

// keepEqual keeps and returns the local blocks of a chunk that are the same in the new state. current means
// that the chunk has not changed.
func (in *install) keepEqual(w *Want, r residency, current bool) (same meta.Bitmap, _ error) {
	if usable, err := in.usable(w.Blob, &r); !usable {
		return same, err
	}
	b := blob{residency: r}
	if err := in.db.readSeals(w.Blob, &r, sealfile.AllGroups, &b.seals); err != nil {
		return same, in.db.checkSealError(err)
	}
	if current {
		same = r.present
	} else {
		seals, err := in.reuse.Seals(Want{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: w.Last, Blocks: w.Blocks.And(r.present)})
		if err != nil {
			return same, err
		}
		for _, s := range seals {
			if have := b.seal(s.Block); have != nil && have.Incarnation == s.Incarnation && have.Seq == s.Seq && have.N == s.N && have.CRC == s.CRC {
				same.Set(s.Block)
			}
		}
	}
	if in.reuse.Verify && !same.IsZero() {
		same = in.reuse.intact(&b, list(same))
	}
	switch {
	case same.IsZero():
		return same, nil
	case current && same == r.present:
		in.kept++
		return same, in.set(keptKey(w.Blob), chunkOf(w))
	}
	return same, in.reduce(w, r, same)
}

// intact returns those of a blob's blocks, given in ascending order, that can be read and match their seals.
func (c *comparison) intact(b *blob, blocks []uint32) (intact meta.Bitmap) {
	if c.arena == nil {
		return intact
	}
	n, _ := c.arena.ReadAt(c.chunk[:(blocks[len(blocks)-1]+1)*record.BlockSize], offset(b.slot, 0)) // the rest is dropped
	for _, i := range blocks {
		end := int(i+1) * record.BlockSize
		if s := b.seal(i); s != nil && end <= n && record.Checksum(c.chunk[end-record.BlockSize:end]) == s.CRC {
			intact.Set(i)
		}
	}
	return intact
}
