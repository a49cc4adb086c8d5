package upload

import (
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// coverage describes which blocks of a blob the kept packs contain.
type coverage struct {
	any     meta.Bitmap // blocks in any version; a restore ignores older packs for these
	current meta.Bitmap // subset of any whose newest version matches the store
}

// blobCoverage maps blobs to their coverage. A nil value means that all blocks of the blob are current.
type blobCoverage map[record.BlobID]*coverage

// covered is the coverage of all blobs. Most blobs are completely current, and blob IDs are assigned in
// sequence, so a set of bits holds those in little memory.
type covered struct {
	partly     blobCoverage             // has no nil values
	completely map[record.BlobID]uint64 // one bit for each of 64 IDs, by ID / 64
}

func newCovered() *covered {
	return &covered{blobCoverage{}, map[record.BlobID]uint64{}}
}

func (c *covered) add(blobs blobCoverage) {
	for id, of := range blobs {
		if of != nil {
			c.partly[id] = of
			continue
		}
		delete(c.partly, id)
		c.completely[id/64] |= 1 << (id % 64)
	}
}

// complete reports whether all blocks of a blob are current.
func (c *covered) complete(id record.BlobID) bool { return c.completely[id/64]&(1<<(id%64)) != 0 }

// toUpload returns the subset of a blob's blocks that must be uploaded.
func (c *covered) toUpload(id record.BlobID, blocks meta.Bitmap) meta.Bitmap {
	if of := c.partly[id]; of != nil {
		return blocks.Without(of.current)
	} else if c.complete(id) {
		return meta.Bitmap{}
	}
	return blocks
}

// bytes estimates the memory of c.
func (c *covered) bytes() int64 { return int64(128*len(c.partly) + 40*len(c.completely)) }
