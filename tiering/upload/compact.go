package upload

import (
	"maps"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// Data in a pack is live if the snapshot that is being uploaded reads it, and dead otherwise. Three
// rules bound the dead data that a snapshot references:
//
//  1. Only the indexes of the packs show which blocks are dead. An upload reads them when enough
//     blocks have died since the last time (usageCheckDue), and drops mostly dead packs.
//  2. If the remaining packs are sparse as a whole, it drops each sparse pack, too. The live blocks
//     of dropped packs are uploaded again (compaction).
//  3. The live metadata pages of a sparse pack are uploaded again (dropSparsePages).

// usage is the number of live bytes and total bytes in one or more packs.
type usage struct{ live, total int64 }

// sparse reports whether more than a third of the bytes are dead.
func (u usage) sparse() bool { return 3*u.live < 2*u.total }

// mostlyDead reports whether more than three quarters of the bytes are dead.
func (u usage) mostlyDead() bool { return 4*u.live < u.total }

// uncheckedShare sets how often pack indexes are read: after 1/uncheckedShare of a snapshot's bytes
// have become dead. This amortizes the cost of reading the indexes over the writes that make it
// necessary.
const uncheckedShare = 16

// usageCheckDue reports whether this upload should read the indexes of the packs of base. If one
// round of requests reads them all, a single dead block is enough.
func (u *Upload) usageCheckDue(base *pack.Manifest) (bool, error) {
	died, bytes := -base.DeadBlocks, int64(0)
	for _, p := range base.Packs {
		died, bytes = died+int64(p.Blocks), bytes+p.Size
	}
	lower, upper := meta.ChunkRange()
	err := u.cfg.Store.Scan(lower, upper, func(key, value []byte) error {
		row, err := meta.DecodeChunk(value)
		var changed meta.Bitmap
		if err == nil && later(row.Last, u.since) {
			k, _ := meta.ParseKey(key) // changes reports an invalid key
			changed, err = u.changed(store.Want{Ino: k.Ino, Chunk: k.Number, Blob: row.Blob}, row.Blocks)
		}
		died -= int64(row.Blocks.Without(changed).Count())
		return err
	})
	return died > 0 && (len(base.Packs) <= indexRequests || died*record.BlockSize > bytes/uncheckedShare), err
}

// dropSparsePages removes the pages in sparse packs from u.pages, so that they are uploaded again,
// and reports whether it found any. live is the list of all live pages.
func (u *Upload) dropSparsePages(live []pack.Page) bool {
	sparse := u.sparsePacks(live)
	maps.DeleteFunc(u.pages, func(_ string, p pack.Page) bool { return sparse[p.Pack] })
	return len(sparse) > 0
}

// sparsePacks returns the sparse ones among the packs that contain the live pages and no blocks.
func (u *Upload) sparsePacks(live []pack.Page) map[pack.ID]bool {
	bytes, count := map[pack.ID]int64{}, map[pack.ID]int{}
	for _, p := range live {
		bytes[p.Pack] += int64(p.Length)
		count[p.Pack]++
	}
	sparse := map[pack.ID]bool{}
	for _, p := range u.packs {
		n := count[p.ID]
		if n > 0 && p.Blocks == 0 && (usage{bytes[p.ID], p.Size - pack.PageOverhead(n)}).sparse() {
			sparse[p.ID] = true
		}
	}
	return sparse
}
