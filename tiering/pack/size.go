package pack

import (
	"encoding/json"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/remora-storage/remora/cachefs/record"
)

const (
	// MaxManifest is the maximum size in bytes of a manifest's JSON.
	MaxManifest = maxJSON
	// MaxCatalog is the Size up to which a catalog admits another snapshot. The rest is left for pins and
	// deletions.
	MaxCatalog = maxJSON - 2<<20
	// MaxRanges is the number of pack ranges in a catalog up to which a range is split to release single
	// packs. Without this bound, the scattered dead packs of a large volume could overflow the catalog.
	MaxRanges = 100_000

	// MinInfoJSON and MaxInfoJSON bound the bytes of JSON for a full pack in a manifest of version 1.
	MinInfoJSON, MaxInfoJSON = 145, 260
	// garbageGrowth is how many bytes of JSON an entry of Catalogue.Packs gains as garbage.
	garbageGrowth = 60
)

// InlineSize returns the size of the manifest's JSON in version 1. For a manifest that is far beyond
// MaxManifest, it returns a lower bound, which takes no memory.
func (m *Manifest) InlineSize() int64 {
	const shortest = 100
	if least := int64(len(m.Packs)) * shortest; least > MaxManifest {
		return least
	}
	inline := *m
	inline.PackList = nil
	return jsonSize(&inline)
}

// PagedSize returns the size of the manifest's JSON if the packs with blocks are in a pack list.
func (m *Manifest) PagedSize() int64 { return jsonSize(m.withoutBlockPacks()) }

// Size returns the size of the catalog's JSON after all its packs have become garbage.
func (c *Catalogue) Size() int64 { return jsonSize(c) + int64(len(c.Packs))*garbageGrowth }

// CompressedSize returns about how many bytes blocks take in a pack.
func CompressedSize(blocks []byte) (size int64) {
	e := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(e)
	var b []byte
	for frame := range slices.Chunk(blocks, FrameBlocks*record.BlockSize) {
		b = e.EncodeAll(frame, b[:0])
		size += int64(min(len(b), len(frame)))
	}
	return size
}

func jsonSize(v any) int64 {
	b, _ := json.Marshal(v) // Seal reports a value that cannot be encoded
	return int64(len(b))
}
