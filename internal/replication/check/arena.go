package check

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// arena verifies the checksum of every block in use through the store's normal read path. Unused
// slots and blocks may hold anything.
func (c *content) arena() error {
	if !c.replayed {
		return nil
	}
	buf := make([]byte, record.ChunkSize)
	for _, id := range slices.Sorted(maps.Keys(c.blobs)) {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		b := c.blobs[id]
		for first, n := range b.here.And(b.sealed).Without(b.evicted).Without(c.corruptSeals(id, b)).Runs() {
			c.run(id, b, first, n, buf)
		}
	}
	return nil
}

// corruptSeals reports and returns the blocks of a blob whose seals are corrupt in the seal file.
func (c *content) corruptSeals(id record.BlobID, b *blob) (corrupt meta.Bitmap) {
	for first := uint32(0); first < record.ChunkBlocks; first += store.SealPageBlocks {
		page := b.filed.And(meta.BitmapOf(first, store.SealPageBlocks))
		if page.IsZero() {
			continue
		}
		if _, err := c.store.Seals(id, lastBlock(&page), 1); err != nil { // verifies the whole page
			corrupt = corrupt.Or(page)
			c.findWith(adviceReplica, filepath.Join(c.replicaCheck.path, store.SealFileName), "seals",
				fmt.Sprintf("slot %d: %s blocks %s", b.slot, blobName(id), ranges(&page)), "%s", c.explain(id, err))
		}
	}
	return corrupt
}

// run verifies a run of consecutive blocks with one read, and block by block if that read fails.
func (c *content) run(id record.BlobID, b *blob, first, n uint32, buf []byte) {
	c.result.Blocks += int(n)
	for i := first; c.disk.cfg.OnBlock != nil && i < first+n; i++ {
		c.disk.cfg.OnBlock(store.BlockOffset(b.slot, i))
	}
	if c.read(id, first, n, buf) == nil {
		return
	}
	from, cause := uint32(0), error(nil)
	flush := func(to uint32) {
		if cause != nil {
			c.findWith(c.adviceForBlocks(), filepath.Join(c.replicaCheck.path, "arena"), "arena", fmt.Sprintf("offset %d, slot %d: %s blocks %d to %d",
				store.BlockOffset(b.slot, from), b.slot, blobName(id), from, to-1), "%s", c.explain(id, cause))
		}
		cause = nil
	}
	for i := first; i < first+n; i++ {
		err := c.read(id, i, 1, buf)
		switch {
		case err == nil:
			flush(i)
		case cause == nil:
			from, cause = i, err
		}
	}
	flush(first + n)
}

func (c *content) read(id record.BlobID, first, n uint32, buf []byte) error {
	e, err := c.store.Locate(id, first, n)
	if err == nil {
		err = c.store.Read(e, buf[:n*record.BlockSize])
	}
	return err
}

// explain describes how a corrupt block affects the application.
func (c *content) explain(id record.BlobID, err error) string {
	file := ""
	if o := c.owners[id]; o != nil {
		file = fmt.Sprintf("; reading these blocks of %s, chunk %d, fails with EIO", inoName(o.ino), o.index)
	}
	if errors.Is(err, store.ErrStale) {
		return "checksum mismatch" + file
	}
	return err.Error() + file
}
