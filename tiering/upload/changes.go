package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/pack"
)

// maxPart is the maximum number of changed bytes that one scan lists. A long-lived iterator would
// keep obsolete store files from being deleted.
const maxPart = 64 << 20

var errBatchFull = errors.New("batch is full")

// changes lists up to maxPart bytes of blocks that the packs do not contain, starting at the key
// after. next is the key at which to continue, or nil at the end.
func (u *Upload) changes(ctx context.Context, after []byte) (wants []store.Want, next []byte, err error) {
	lower, upper := meta.ChunkRange()
	if after != nil {
		lower = after
	}
	bytes := int64(0)
	err = u.cfg.Store.Scan(lower, upper, func(key, value []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		k, err := meta.ParseKey(key)
		if err != nil {
			return fmt.Errorf("%w: %w", store.ErrCorrupt, err)
		}
		row, err := meta.DecodeChunk(value)
		if err != nil {
			return fmt.Errorf("%w: %s: %w", store.ErrCorrupt, meta.Describe(key), err)
		}
		w := store.Want{Ino: k.Ino, Chunk: k.Number, Blob: row.Blob, Last: row.Last}
		if later(row.Last, u.since) {
			if w.Blocks, err = u.changed(w, row.Blocks); err != nil {
				return err
			}
		}
		if u.covered != nil {
			w.Blocks = w.Blocks.Or(u.covered.toUpload(row.Blob, row.Blocks))
		}
		if w.IsZero() {
			return nil
		}
		if bytes += w.Bytes(); bytes > maxPart && len(wants) > 0 {
			next = append([]byte(nil), key...)
			return errBatchFull
		}
		wants = append(wants, w)
		return nil
	})
	if errors.Is(err, errBatchFull) {
		err = nil
	}
	return wants, next, err
}

// changed returns the subset of a chunk's blocks that were written after u.since. Blocks whose seals
// are unknown count as changed. w identifies the chunk, and has no blocks.
func (u *Upload) changed(w store.Want, blocks meta.Bitmap) (changed meta.Bitmap, err error) {
	if u.since == (meta.Change{}) {
		return blocks, nil
	}
	for first := uint32(0); first < record.ChunkBlocks; {
		n := uint32(0)
		for first+n < record.ChunkBlocks && blocks.Has(first+n) {
			n++
		}
		if n == 0 {
			first++
			continue
		}
		seals, err := u.cfg.Store.Seals(w.Blob, first, n)
		if absent := new(store.AbsentError); errors.As(err, &absent) {
			w.Blocks.Set(absent.Block)
			blocks.Clear(absent.Block)
			continue // retry the rest of the run
		}
		if err != nil {
			return changed, err
		}
		for i := range seals {
			by, err := u.writer(seals[i].Incarnation)
			if err != nil {
				return changed, err
			}
			if later(meta.Change{Epoch: by.Epoch, Seq: seals[i].Seq}, u.since) {
				changed.Set(first + uint32(i))
			}
		}
		first += n
	}
	older, err := u.absentSeals(w) // these precede the owner
	for block := range older {
		w.Blocks.Clear(block)
	}
	return changed.Or(w.Blocks), err
}

// later reports whether change a comes after change b.
func later(a, b meta.Change) bool {
	return a.Epoch > b.Epoch || a.Epoch == b.Epoch && a.Seq > b.Seq
}

// addAll adds the wanted blocks to packs. It reads the next batch from disk while it compresses the
// current one.
func (u *Upload) addAll(ctx context.Context, wants []store.Want) (err error) {
	current, next := &u.read[0], &u.read[1]
	current.contents = current.contents[:0]
	for err == nil && len(wants)+len(current.contents) > 0 {
		n := batchLength(wants)
		if u.cfg.Pace != nil {
			var bytes int64
			for i := range wants[:n] {
				bytes += wants[i].Bytes()
			}
			u.cfg.Pace(ctx, bytes)
		}
		var reading panics.Group
		reading.Go(func() error {
			if p, ok := u.cfg.Store.(prefetcher); ok {
				p.Prefetch(wants[:n])
			}
			return next.read(wants[:n], u.export)
		})
		for i := 0; i < len(current.contents) && err == nil; i++ {
			err = u.add(ctx, &current.contents[i])
		}
		err = cmp.Or(err, reading.Wait())
		current, next, wants = next, current, wants[n:]
		if u.cfg.Throttle != nil {
			u.cfg.Throttle()
		}
	}
	return err
}

// decrypt replaces the blocks of one chunk with their plaintext.
func (u *Upload) decrypt(c *store.Content) error {
	for i := range c.Seals {
		if err := u.cfg.Keys.OpenBlock(&c.Seals[i], c.Data[i*record.BlockSize:(i+1)*record.BlockSize]); err != nil {
			return fmt.Errorf("%w: blob %d: %w", store.ErrCorrupt, c.Blob, err)
		}
	}
	return nil
}

// add decrypts the blocks of one chunk and appends them to the current pack.
func (u *Upload) add(ctx context.Context, c *store.Content) (err error) {
	if err := u.decrypt(c); err != nil {
		return err
	}
	if u.pack == nil {
		if u.pack, err = u.newPack(); err != nil {
			return err
		}
	}
	p := pack.Part{Ino: c.Ino, Chunk: c.Chunk, Blob: c.Blob, Last: c.Last, Blocks: c.Blocks, Seals: c.Seals, Data: c.Data}
	if err := u.pack.Add(&p); err != nil {
		return err
	}
	if !u.pack.Full() && u.pack.Blocks() < u.cfg.PackBlocks {
		return nil
	}
	return u.sendPack(ctx)
}

// export reads the wanted blocks from the store, and fails unless all of them are available.
func (u *Upload) export(w store.Want, old store.Content) (store.Content, error) {
	c, err := u.cfg.Store.ExportTo(w, old)
	if err == nil && c.Blocks != w.Blocks {
		err = fmt.Errorf("%d blocks are unavailable", w.Blocks.Without(c.Blocks).Count())
	}
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, store.ErrDropped) {
		err = u.missingBlocksError(w.Ino, err)
	}
	return c, err
}
