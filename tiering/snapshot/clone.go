package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
)

// Clone freezes the queue's replica, and copies the frozen state into the first replica of a new
// volume in dir, encrypted with p.Keys. It needs no bucket. An interrupted clone starts over, from a
// later point in time.
func (q *Queue) Clone(ctx context.Context, dir *diskdir.Dir, p Place) (diskdir.ID, error) {
	id, err := p.createIn(dir, func() (at store.Checkpoint, _ error) {
		err := q.withFrozen(ctx, func(from image) error {
			if p.CheckFrozen != nil {
				if err := p.CheckFrozen(ctx); err != nil {
					return err
				}
			}
			at = store.Checkpoint{Index: restoredIndex, Acceptance: from.Position().Acceptance}
			return p.stageClone(from, at)
		})
		return at, err
	})
	if err != nil {
		return 0, errors.Join(err, p.FS.RemoveAll(p.Staging()))
	}
	return id, nil
}

// withFrozen calls read with the current state of the queue's replica.
func (q *Queue) withFrozen(ctx context.Context, read func(image) error) error {
	q.uploading.Lock() // keeps the frozen state from being uploaded
	defer q.uploading.Unlock()
	// An automatic snapshot that a crash leaves behind is dropped after one upload attempt.
	st, err := q.Freeze(ctx, Request{Automatic: true}, FreezeHooks{})
	if err != nil {
		return err
	}
	defer func() { _ = q.Cancel(st.Name) }() // fails if the state is gone or the replica is closing
	return q.Read(ctx, st.Time, func(im cachefs.Image) error { return read(im.(image)) })
}

func (p *Place) stageClone(from image, at store.Checkpoint) (err error) {
	if err := cmp.Or(meta.CheckNotReverting(from.Get), p.remove(p.Staging(), "meta", "arena")); err != nil {
		return err
	}
	needs := from.q.cfg.Replica.Store().Counts()
	if err := p.checkFreeWithJournal((needs.ResidentBytes+needs.EvictedBytes)/64*65, "content"); err != nil {
		return err
	}
	cfg := p.stagingConfig()
	if err := installFrom(from, cfg, at); err != nil {
		return err
	}
	cfg.Checkpoint = at
	to, err := store.Open(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	if err := saveStaged(to); err != nil {
		return err
	}
	if err := p.fillFrom(from, to); err != nil {
		return err
	}
	if progress, err := to.Filler.Progress(from.ctx); err != nil || !to.Filler.Complete() {
		return cmp.Or(err, fmt.Errorf("%d bytes of the source were not copied", progress.AbsentBytes))
	}
	return saveStaged(to) // persists that the store is complete
}

// installFrom copies the metadata of a frozen state into a new store.
func installFrom(from image, cfg store.Config, at store.Checkpoint) error {
	var failure error
	next, stop := iter.Pull2(func(yield func(key, value []byte) bool) {
		failure = from.Each(func(key, value []byte) error {
			if !yield(key, value) {
				return context.Canceled
			}
			return from.ctx.Err()
		})
	})
	defer stop()
	return store.Install(cfg, at, func() (key, value []byte, err error) {
		key, value, ok := next()
		if !ok {
			err = cmp.Or(failure, io.EOF)
		}
		return key, value, err
	})
}

// fillFrom copies all blocks of a frozen state.
func (p *Place) fillFrom(from image, to *store.Store) error {
	for after := store.Cursor(nil); ; {
		wants, next, err := to.Filler.Missing(from.ctx, after, 64)
		for i := 0; i < len(wants) && err == nil; i++ {
			err = cmp.Or(p.copyChunk(from, to, wants[i]), from.ctx.Err())
		}
		if err == nil && (next == nil || to.Counts().UnsavedBytes >= maxUnsaved) {
			err = saveStaged(to)
		}
		if after = next; err != nil || after == nil {
			return err
		}
	}
}

func (p *Place) copyChunk(from image, to *store.Store, w store.Want) error {
	source := &from.q.cfg.Upload
	if source.Pace != nil {
		source.Pace(from.ctx, w.Bytes())
	}
	c, err := from.ExportTo(w, store.Content{})
	if c.Last = w.Last; err == nil {
		err = p.Keys.Reencrypt(source.Keys, c.Seals, c.Data)
	}
	if err == nil {
		_, err = to.Filler.FillSealed(c)
	}
	return err
}
