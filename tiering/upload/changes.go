package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// maxPart of the changes is listed at once: an iterator that is open for long keeps files that the store does not need.
const maxPart = 64 << 20

var errEnough = errors.New("enough")

// changes lists blocks that the packs lack, from a key on, until they are limit bytes; next is where to go on, nil behind the last.
func (u *Upload) changes(ctx context.Context, after []byte, limit int64) (wants []store.Want, next []byte, err error) {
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
			return fmt.Errorf("%w: %w", store.ErrDamaged, err)
		}
		row, err := meta.DecodeChunk(value)
		if err != nil {
			return fmt.Errorf("%w: %s: %w", store.ErrDamaged, meta.Describe(key), err)
		}
		w := store.Want{Ino: k.Ino, Chunk: k.Number, Blob: row.Blob, Last: row.Last}
		if later(row.Last, u.since) {
			if w.Blocks, err = u.changed(row.Blob, row.Blocks); err != nil {
				return err
			}
		}
		if u.covered != nil {
			w.Blocks = w.Blocks.Or(u.covered.lacks(row.Blob, row.Blocks))
		}
		if w.IsZero() {
			return nil
		}
		if bytes += w.Bytes(); bytes > limit && len(wants) > 0 {
			next = append([]byte(nil), key...)
			return errEnough
		}
		wants = append(wants, w)
		return nil
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return wants, next, err
}

// changed is which of a blob's blocks were written after u.since. Those that are not here now are among them: add finds out why.
func (u *Upload) changed(id record.BlobID, blocks meta.Bitmap) (changed meta.Bitmap, err error) {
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
		seals, err := u.cfg.Store.Seals(id, first, n)
		if absent := new(store.AbsentError); errors.As(err, &absent) {
			changed.Set(absent.Block)
			blocks.Clear(absent.Block)
			continue // with what is left of the run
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
	return changed, nil
}

// later tells whether change a comes after b.
func later(a, b meta.Change) bool {
	return a.Epoch > b.Epoch || a.Epoch == b.Epoch && a.Seq > b.Seq
}

// addAll puts blocks into packs, as they are now, and returns how many bytes. What was freed since it was
// listed is left out. The disk reads a chunk while the one before is compressed.
func (u *Upload) addAll(ctx context.Context, wants []store.Want, still bool) (bytes int64, err error) {
	for i := 0; i <= len(wants) && err == nil; i++ {
		var reading errgroup.Group
		if next := &u.read[i%2]; i < len(wants) {
			reading.Go(func() (err error) {
				*next, err = u.export(ctx, wants[i], *next, still)
				return err
			})
		}
		if c := &u.read[(i+1)%2]; i > 0 && !c.Blocks.IsZero() {
			bytes += int64(len(c.Data))
			err = u.add(ctx, c, still)
		}
		err = cmp.Or(err, reading.Wait())
	}
	return bytes, err
}

// add puts content into a pack. While the store stands still, full packs wait for Finish.
func (u *Upload) add(ctx context.Context, c *store.Content, still bool) (err error) {
	for i := range c.Seals {
		if err := u.cfg.Keys.OpenBlock(&c.Seals[i], c.Data[i*record.BlockSize:(i+1)*record.BlockSize]); err != nil {
			return fmt.Errorf("%w: blob %d: %w", store.ErrDamaged, c.Blob, err)
		}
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
	grown, err := u.endPack()
	switch {
	case err != nil:
	case still:
		u.pending = append(u.pending, grown)
	default:
		err = u.sender.send(ctx, u, grown)
	}
	return err
}

// export reads blocks, and has what is lacking fetched.
func (u *Upload) export(ctx context.Context, w store.Want, old store.Content, still bool,
) (store.Content, error) {
	for tries := 0; ; tries++ {
		c, err := u.cfg.Store.ExportTo(w, old)
		if errors.Is(err, store.ErrGone) {
			return store.Content{}, nil
		}
		if err != nil || c.Blocks == w.Blocks {
			return c, err
		}
		first, n := span(w.Blocks, c.Blocks)
		now, err := u.cfg.Store.Holding(w.Ino, w.Chunk)
		if err != nil || now.Blob != w.Blob {
			return c, err
		}
		lacks := w.Blocks.And(now.Blocks).Without(c.Blocks)
		if lacks.IsZero() {
			return c, nil // they are holes by now
		}
		if still || u.cfg.Fetch == nil || tries == 8 {
			return c, u.lacking(w.Ino, fmt.Errorf("%d blocks", lacks.Count()))
		}
		if err := u.cfg.Fetch(ctx, w.Ino, w.Chunk, first, n); err != nil {
			return c, u.lacking(w.Ino, err)
		}
	}
}

// span is from the first block that is wanted and not there to the last.
func span(wanted, there meta.Bitmap) (first, n uint32) {
	first, end := uint32(record.ChunkBlocks), uint32(0)
	for i := range wanted {
		if lacks := wanted[i] &^ there[i]; lacks != 0 {
			first = min(first, uint32(64*i+bits.TrailingZeros64(lacks)))
			end = uint32(64*i + bits.Len64(lacks))
		}
	}
	return first, end - first
}
