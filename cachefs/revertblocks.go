package cachefs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/panics"
)

// revertDownloads is how many chunks a revert downloads concurrently, while it writes as many others.
const revertDownloads = 16

// chunkDifference is a chunk that differs from the target. A blob of 0 means that it is a hole.
type chunkDifference struct {
	id         chunkID
	key        []byte
	have, want meta.Chunk
	stale      meta.Bitmap // the blocks to write
	data       []byte      // their content
}

func decodeChunks(all []difference) ([]chunkDifference, error) {
	chunks := make([]chunkDifference, len(all))
	for i, d := range all {
		k, err := meta.ParseKey(d.key)
		chunks[i] = chunkDifference{id: chunkID{k.Ino, k.Number}, key: d.key}
		if err == nil && d.have != nil {
			chunks[i].have, err = meta.DecodeChunk(d.have)
		}
		if err == nil && d.want != nil {
			chunks[i].want, err = meta.DecodeChunk(d.want)
		}
		if err != nil {
			return nil, err
		}
	}
	return chunks, nil
}

// sharedBlocks returns the blocks that may be the same in the volume and the target.
func (d *chunkDifference) sharedBlocks() meta.Bitmap {
	if d.have.Blob != d.want.Blob || d.have.Birth != d.want.Birth {
		return meta.Bitmap{}
	}
	return d.have.Blocks.And(d.want.Blocks)
}

// freeBlocks frees the blocks that the target lacks, and the blobs that it does not share.
func (r *revert) freeBlocks(all []difference) error {
	chunks, err := decodeChunks(all)
	chunks = slices.DeleteFunc(chunks, func(d chunkDifference) bool { return d.have.Blocks == d.sharedBlocks() })
	if err != nil || len(chunks) == 0 {
		return err
	}
	return r.commit(0, chunks[len(chunks)-1].key, func(c *change) (err error) {
		for _, d := range chunks {
			surplus := d.have.Blocks.Without(d.sharedBlocks())
			if surplus == d.have.Blocks {
				surplus = meta.BitmapOf(0, record.ChunkBlocks)
			}
			for first, n := range surplus.Runs() {
				err = cmp.Or(err, c.punchBlocks(d.id, &d.have, &meta.Inode{}, first, first+n))
			}
			c.dropRepeatedSets()
		}
		return err
	})
}

// dropRepeatedSets keeps only the last of the mutations of one key that end the record.
func (c *change) dropRepeatedSets() {
	last := len(c.rec.Muts) - 1
	first := last
	for first > 0 && slices.Equal(c.rec.Muts[first-1].Key, c.rec.Muts[last].Key) {
		first--
	}
	c.rec.Muts = append(c.rec.Muts[:first], c.rec.Muts[last])
}

// writeBlocks writes the blocks that differ from the target, with one record per chunk.
func (r *revert) writeBlocks(all []difference) error {
	chunks, err := decodeChunks(all)
	if err != nil {
		return err
	}
	chunks = slices.DeleteFunc(chunks, func(d chunkDifference) bool { return d.want.Blob == 0 })
	var downloaded []chunkDifference
	for batch := range slices.Chunk(chunks, revertDownloads) {
		var downloads panics.Group
		for i := range batch {
			downloads.Go(func() error { return r.download(&batch[i]) })
		}
		if err := cmp.Or(r.writeChunks(downloaded), downloads.Wait()); err != nil {
			return err
		}
		downloaded = batch
	}
	return r.writeChunks(downloaded)
}

// writeChunks writes downloaded chunks in order, and releases their data.
func (r *revert) writeChunks(chunks []chunkDifference) error {
	for i := range chunks {
		if err := r.writeChunk(&chunks[i]); err != nil {
			return err
		}
		chunks[i].data = nil
	}
	return nil
}

// download sets d.stale and d.data.
func (r *revert) download(d *chunkDifference) error {
	w := store.Want{Ino: d.id.ino, Chunk: d.id.index, Blob: d.want.Blob, Last: d.want.Last, Blocks: d.sharedBlocks()}
	same, err := r.sameBlocks(w)
	if w.Blocks = d.want.Blocks.Without(same); err != nil || w.IsZero() {
		return err
	}
	if d.data, err = r.to.Plaintext(w); err == nil && int64(len(d.data)) != w.Bytes() {
		err = fmt.Errorf("the snapshot returned %d of %d bytes", len(d.data), w.Bytes())
	}
	d.stale = w.Blocks
	return err
}

// sealSource is a State that also has the seals of evicted blocks.
type sealSource interface {
	Seals(blob record.BlobID, first, count uint32) ([]record.Seal, error)
}

// sameBlocks returns the wanted blocks that come from the same write in the volume and the target. The
// order of the writes would not tell, because a volume can lose writes that a snapshot has.
func (r *revert) sameBlocks(w store.Want) (same meta.Bitmap, _ error) {
	state, ok := r.fs.cfg.State.(sealSource)
	if !ok || w.IsZero() {
		return same, nil
	}
	var have [record.ChunkBlocks]*record.Seal
	for first, n := range w.Blocks.Runs() {
		seals, err := state.Seals(w.Blob, first, n)
		if _, absent := errors.AsType[*store.AbsentError](err); absent {
			continue // this replica is being rebuilt
		} else if err != nil {
			return same, err
		}
		for i := range seals {
			have[int(first)+i] = &seals[i]
		}
	}
	err := r.to.Seals(w, func(block uint32, s *record.Seal) {
		if h := have[block]; h != nil && h.Incarnation == s.Incarnation && h.Seq == s.Seq && h.N == s.N {
			same.Set(block)
		}
	})
	return same, err
}

func (r *revert) writeChunk(d *chunkDifference) error {
	if r.counts.Bytes += int64(len(d.data)); len(d.data) == 0 {
		return nil
	}
	return r.commit(len(d.data), d.key, func(c *change) error {
		data := d.data
		for first, n := range d.stale.Runs() {
			if err := c.writeChunk(d.id, &meta.Inode{}, uint64(first)*record.BlockSize, data[:n*record.BlockSize]); err != nil {
				return err
			}
			data = data[n*record.BlockSize:]
			c.dropRepeatedSets()
		}
		return nil
	})
}
