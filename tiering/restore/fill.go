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

// unsaved bytes are filled between two checkpoints: their seals are in memory until then.
const unsaved = 128 << 20

// Fill brings all content that the store lacks, which Install has made and nobody has changed since. keys are the store's; save makes a
// checkpoint. When it returns nil, everything is here and durable.
//
// A missing or corrupt pack does not stop Fill. If content is absent in the end, Fill returns a
// *DataLossError; everything else is then durable, and a later Fill retries only what is absent.
func (s *Snapshot) Fill(ctx context.Context, to *store.Store, keys *seal.Keys, save func() error) error {
	s.SaltsFrom(to)
	packs, err := s.needed(ctx, to)
	if err != nil {
		return err
	}
	f := &filler{s: s, to: to, keys: keys, save: save, spare: make(chan []byte, queuedParts+2),
		lost: unreadable{blocks: map[record.BlobID]meta.Bitmap{}}}
	if err := errors.Join(f.takeAll(ctx, packs), save()); err != nil { // what is here serves the next Fill
		return err
	}
	p, err := to.Progress(ctx)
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

// SaltsFrom has the keys of the source look for salts in a store that was made of the snapshot.
func (s *Snapshot) SaltsFrom(to *store.Store) {
	s.source.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := to.Get(meta.SaltKey(uint32(i)))
		if err != nil {
			return nil, err
		}
		return saltOf(i, b)
	})
}

// needed are the packs to read, the newest first: all, unless an earlier Fill has taken in some.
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

// taken tells whether a store lacks nothing of a pack.
func (s *Snapshot) alreadyFilled(ctx context.Context, info pack.Info, to *store.Store) (bool, error) {
	index, err := s.source.Index(ctx, info)
	if isLoss(err) {
		return false, nil // takeAll must see this pack before the older ones
	} else if err != nil {
		return false, err
	}
	for _, p := range index.Parts {
		if h, err := to.Holding(p.Ino, p.Chunk); err != nil || h.Blob == p.Blob && h.Absent.And(p.Blocks).Count() > 0 {
			return false, err
		}
	}
	return true, nil
}

// fetch gets the first of some packs into the memory of b, while the one before is taken in.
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

// queuedParts are sealed and wait for the disk, so that neither stands still for the other's pauses.
const queuedParts = 16

type filler struct {
	s     *Snapshot
	to    *store.Store
	keys  *seal.Keys
	save  func() error
	spare chan []byte // memory of parts that are written
	lost  unreadable
}

func (f *filler) takeAll(ctx context.Context, packs []pack.Info) error {
	ctx, cancel := context.WithCancel(ctx)
	next, spare := f.s.fetch(ctx, packs, nil), []byte(nil)
	defer func() { cancel(); <-next }()
	for i := range packs {
		got := <-next
		next, spare = f.s.fetch(ctx, packs[i+1:], spare), got.pack
		if err := f.takeWithRetries(ctx, &packs[i], got); err != nil {
			return err
		}
	}
	return nil
}

// packAttempts is how often a pack is downloaded before it counts as missing or corrupt.
const packAttempts = 3

// packDamage is what one attempt could not read of a pack.
type packDamage struct {
	cause error        // nil: nothing
	parts []*pack.Part // the corrupt ones; nil with a cause: the index is unreadable
}

// takeWithRetries takes what is readable of a pack, and records the rest in f.lost.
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

// take gives the store what it lacks of a pack, except for corrupt parts. The error is the store's.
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
	wants, err := f.wanted(index) // at once: the store answers nobody while it writes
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

// wanted is what the store lacks of each part; nothing if its file was gone at the snapshot.
func (f *filler) wanted(index *pack.Index) ([]store.Want, error) {
	wants := make([]store.Want, len(index.Parts))
	for i, p := range index.Parts {
		if h, err := f.to.Holding(p.Ino, p.Chunk); err != nil {
			return nil, err
		} else if h.Blob == p.Blob {
			wants[i] = h.Want
			if wants[i].Blocks, err = f.lost.current(f.to, &p, h.Absent.And(p.Blocks)); err != nil {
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

// writeAll empties the queue, also after an error. A checkpoint that is due comes first, while that fills.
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
	filled, err := f.to.FillSealed(c)
	if err == nil && filled.Blocks != len(c.Seals) {
		err = fmt.Errorf("%w: pack %v has blocks of blob %d that are newer than the snapshot",
			pack.ErrDamaged, from.ID, c.Blob)
	}
	return err
}
