package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// unsaved is the number of bytes restored between checkpoints. The seals of restored blocks stay in
// memory until the next checkpoint.
const unsaved = 128 << 20

// Fill downloads all absent blocks into a store that Install created and that has not been modified
// since. keys are the store's keys, and save takes a checkpoint. When Fill returns nil, the store
// is complete and durable.
//
// A missing or corrupt pack does not stop Fill. If blocks are still absent at the end, Fill returns
// a *DataLossError. Everything else is then durable, and a later Fill retries only the absent
// blocks.
func (s *Snapshot) Fill(ctx context.Context, to *store.Store, keys *seal.Keys, save func() error) error {
	return to.ReadInOrder(func() error { return s.fill(ctx, to, keys, save) })
}

func (s *Snapshot) fill(ctx context.Context, to *store.Store, keys *seal.Keys, save func() error) error {
	s.SaltsFrom(to)
	packs, err := s.needed(ctx, to)
	if err != nil {
		return err
	}
	f := &filler{s: s, to: to, keys: keys, save: save, spare: make(chan []byte, queuedParts+2),
		lost: unreadable{blocks: map[record.BlobID]meta.Bitmap{}}}
	// Save even after an error, so that the next Fill can resume.
	if err := errors.Join(f.takeAll(ctx, packs), save()); err != nil {
		return err
	}
	p, err := to.Filler.Progress(ctx)
	if err != nil || p.AbsentBytes == 0 {
		return err
	}
	loss := &DataLossError{Causes: f.lost.causes}
	if len(loss.Causes) == 0 {
		loss.Causes = []error{fmt.Errorf("%w: %d bytes of the snapshot are in none of its packs",
			pack.ErrDamaged, p.AbsentBytes)}
	}
	if loss.Files, err = lostFiles(ctx, to); err != nil {
		return err
	}
	return loss
}

type fetched struct {
	pack []byte
	err  error
}

// SaltsFrom makes the source volume's keys look up their salts in a store restored from the
// snapshot.
func (s *Snapshot) SaltsFrom(to *store.Store) {
	s.source.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := to.Get(meta.SaltKey(uint32(i)))
		if err != nil {
			return nil, err
		}
		return saltOf(i, b)
	})
}

// needed returns the packs to download, newest first. It skips the packs that an earlier Fill
// completed.
func (s *Snapshot) needed(ctx context.Context, to *store.Store) (packs []pack.Info, err error) {
	done := to.Counts().ResidentBytes > 0
	for _, info := range slices.Backward(s.Packs) {
		if done {
			if done, err = s.alreadyFilled(ctx, info, to); err != nil {
				return nil, err
			}
		}
		if !done && info.Blocks > 0 {
			packs = append(packs, info)
		}
	}
	return packs, nil
}

// alreadyFilled reports whether the store needs no more blocks from a pack.
func (s *Snapshot) alreadyFilled(ctx context.Context, info pack.Info, to *store.Store) (bool, error) {
	index, err := s.source.Index(ctx, info)
	if isLoss(err) {
		return false, nil // takeAll must see this pack before the older ones
	} else if err != nil {
		return false, err
	}
	for _, p := range index.Parts {
		if w, err := to.Absent(p.Ino, p.Chunk); err != nil || w.Blob == p.Blob && w.Blocks.And(p.Blocks).Count() > 0 {
			return false, err
		}
	}
	return true, nil
}

// fetch downloads packs[0] in the background, reusing the buffer b, while the caller processes the
// previous pack.
func (s *Snapshot) fetch(ctx context.Context, packs []pack.Info, b []byte) <-chan fetched {
	c := make(chan fetched, 1)
	if len(packs) == 0 {
		c <- fetched{}
		return c
	}
	go func() {
		b = slices.Grow(b[:0], int(packs[0].Size))[:packs[0].Size]
		n, _, err := s.source.Bucket.Get(ctx, s.source.Volume.Pack(packs[0].ID), b, 0)
		clear(b[n:]) // a truncated pack must not end with the bytes of the previous one
		c <- fetched{b, err}
	}()
	return c
}

// queuedParts is the number of encrypted parts that may wait for the disk. The queue keeps decoding
// and writing from stalling each other.
const queuedParts = 16

type filler struct {
	s     *Snapshot
	to    *store.Store
	keys  *seal.Keys
	save  func() error
	spare chan []byte // buffers of written parts, for reuse
	lost  unreadable
}

func (f *filler) takeAll(ctx context.Context, packs []pack.Info) error {
	ctx, cancel := context.WithCancel(ctx)
	next, spare := f.s.fetch(ctx, packs, nil), []byte(nil)
	defer func() { cancel(); <-next }()
	total := int64(0)
	for _, info := range packs {
		total += int64(info.Size)
	}
	f.s.packBytes.Store(total)
	f.s.packBytesLeft.Store(total)
	for i := range packs {
		got := <-next
		next, spare = f.s.fetch(ctx, packs[i+1:], spare), got.pack
		if err := f.takeWithRetries(ctx, &packs[i], got); err != nil {
			return err
		}
		f.s.packBytesLeft.Add(-int64(packs[i].Size))
	}
	return nil
}

// FillProgress returns the size of the packs that the latest Fill downloads, and of those that it has
// not stored yet. It may be called during Fill.
func (s *Snapshot) FillProgress() (total, remaining int64) {
	return s.packBytes.Load(), s.packBytesLeft.Load()
}

// packAttempts is how often a pack is downloaded before it counts as missing or corrupt.
const packAttempts = 3

// packDamage describes the unreadable portion of a pack in one attempt.
type packDamage struct {
	cause error        // nil if the pack was fully readable
	parts []*pack.Part // corrupt parts; nil with a cause means that the index is unreadable
}

// takeWithRetries stores the readable blocks of a pack and records the unreadable ones in f.lost.
func (f *filler) takeWithRetries(ctx context.Context, info *pack.Info, got fetched) error {
	for attempt := 1; ; attempt++ {
		damage, err := packDamage{cause: got.err}, error(nil)
		corrupt := errors.Is(got.err, bucket.ErrCorrupt) // each frame has its own checksum
		if got.err == nil || corrupt {
			damage, err = f.take(info, got.pack)
		}
		switch {
		case err != nil || damage.cause == nil:
			return err
		case !isLoss(damage.cause):
			return damage.cause
		case attempt < packAttempts && !corrupt:
			got = <-f.s.fetch(ctx, []pack.Info{*info}, got.pack)
			continue
		case damage.parts == nil:
			f.lost.unknown = append(f.lost.unknown, info)
		}
		for _, p := range damage.parts {
			f.lost.blocks[p.Blob] = f.lost.blocks[p.Blob].Or(p.Blocks)
		}
		f.lost.causes = append(f.lost.causes, damage.cause)
		return nil
	}
}

// take stores the needed blocks of a pack and skips corrupt parts. Problems with the pack are
// returned in damage, and errors of the store in err.
func (f *filler) take(info *pack.Info, whole []byte) (damage packDamage, err error) {
	key := f.s.source.Volume.Pack(info.ID)
	r, err := pack.NewReader(key, f.s.source.Keys, info.Head)
	if err != nil {
		return packDamage{cause: err}, nil
	}
	index, err := r.Index(whole, info.Size)
	if err != nil {
		return packDamage{cause: err}, nil
	}
	wants, err := f.wanted(index) // query up front, because the store blocks queries while it writes
	if err != nil {
		return damage, err
	}
	var writing errgroup.Group
	queue := make(chan store.Content, queuedParts)
	writing.Go(func() error { return f.writeAll(info, queue) })
	var plain []byte
	for i := 0; i < len(wants) && err == nil; i++ {
		p := &index.Parts[i]
		if wants[i].IsZero() {
			continue
		}
		if plain, err = r.Blocks(plain[:0], index.Run(p, 0, p.Count()), whole, 0); err == nil {
			if err = f.enqueue(queue, wants[i], p.Names(), plain); err != nil {
				err = fmt.Errorf("%s: %w", key, err)
			}
		}
		if isLoss(err) {
			damage, err = packDamage{cmp.Or(damage.cause, err), append(damage.parts, p)}, nil
		}
	}
	close(queue)
	return damage, errors.Join(err, writing.Wait())
}

// wanted returns the blocks that the store needs from each part. It needs none from a file that was
// deleted before the snapshot.
func (f *filler) wanted(index *pack.Index) ([]store.Want, error) {
	wants := make([]store.Want, len(index.Parts))
	for i, p := range index.Parts {
		if w, err := f.to.Absent(p.Ino, p.Chunk); err != nil {
			return nil, err
		} else if w.Blob == p.Blob {
			wants[i] = w
			if wants[i].Blocks, err = f.lost.current(f.to, &p, w.Blocks.And(p.Blocks)); err != nil {
				return nil, err
			}
		}
	}
	return wants, nil
}

func (f *filler) enqueue(queue chan<- store.Content, w store.Want, names []record.Seal, plain []byte) error {
	var b []byte
	select {
	case b = <-f.spare:
	default:
	}
	b = slices.Grow(b[:0], len(plain)+seal.Spare)
	c, err := f.s.reseal(b[:cap(b)], w, names, plain, f.keys)
	if err == nil {
		queue <- c
	}
	return err
}

// writeAll writes the queued parts, and drains the queue even after an error. If a checkpoint is
// due, it runs first, while the queue fills.
func (f *filler) writeAll(from *pack.Info, queue <-chan store.Content) (err error) {
	if f.to.Counts().UnsavedBytes >= unsaved {
		err = f.save()
	}
	for c := range queue {
		if err == nil {
			err = f.write(from, c)
		}
		f.spare <- c.Data
	}
	return err
}

func (f *filler) write(from *pack.Info, c store.Content) error {
	filled, err := f.to.Filler.FillSealed(c)
	if err == nil && filled.Blocks != len(c.Seals) {
		err = fmt.Errorf("%w: pack %v has blocks of blob %d that are newer than the snapshot",
			pack.ErrDamaged, from.ID, c.Blob)
	}
	return err
}
