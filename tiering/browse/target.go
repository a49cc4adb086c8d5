package browse

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// WithTarget calls use with a snapshot or a point in time, as the target of a revert. The snapshot's keys
// must not be shared with a store. staging describes an unused directory, in which the shipped log of a
// point in time is replayed. WithTarget removes that directory.
func WithTarget(ctx context.Context, s *restore.Snapshot, staging store.Config, use func(cachefs.RevertTarget) error) (err error) {
	base := storedTarget{&storedImage{ctx, New(Config{Catalogue: s.Source()}), s}}
	if s.Records == 0 {
		return use(base)
	}
	if err := staging.FS.RemoveAll(staging.Dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, staging.FS.RemoveAll(staging.Dir)) }()
	if err := staging.FS.MkdirAll(staging.Dir, 0o700); err != nil {
		return err
	}
	staging.Keys, staging.FailWhenFull, staging.Bulk = s.Source().Keys.Copy(), true, true
	if staging.Checkpoint, err = s.Install(ctx, staging, 1); err != nil {
		return err
	}
	replayed, err := store.Open(staging)
	if err != nil {
		return err
	}
	at, err := replayed.EndReplay()
	if err == nil {
		err = replayed.Reclaimer.Reclaim(at.Index, false)
	}
	if err == nil {
		err = use(replayedTarget{replayed, staging.Keys, base})
	}
	return errors.Join(err, replayed.Close())
}

// storedTarget implements cachefs.RevertTarget for a snapshot in the bucket.
type storedTarget struct{ *storedImage }

func (t storedTarget) Seals(w store.Want, visit func(uint32, *record.Seal)) error {
	return retryCorrupt(func() error {
		pieces, err := t.from.LocateReadable(t.ctx, w)
		for _, p := range pieces {
			for i := range p.Names {
				if block := p.Names[i].Block; p.Blocks.Has(block) {
					visit(block, &p.Names[i])
				}
			}
		}
		return err
	})
}

func (t storedTarget) Plaintext(w store.Want) ([]byte, error) {
	c, err := t.ExportTo(w, store.Content{})
	if err != nil {
		return nil, err
	}
	return decrypt(w, c, t.b.cfg.Catalogue.Keys)
}

// decrypt decrypts content in place, which must have all wanted blocks.
func decrypt(w store.Want, c store.Content, keys *seal.Keys) ([]byte, error) {
	if c.Blocks != w.Blocks {
		return nil, fmt.Errorf("%w: %d blocks of inode %d are missing", pack.ErrDamaged, w.Blocks.Without(c.Blocks).Count(), w.Ino)
	}
	for i := range c.Seals {
		if err := keys.OpenBlock(&c.Seals[i], c.Data[i*record.BlockSize:][:record.BlockSize]); err != nil {
			return nil, err
		}
	}
	return c.Data, nil
}

// replayedTarget implements cachefs.RevertTarget for a point in time. Its store has all metadata, and
// the blocks that were written after the base.
type replayedTarget struct {
	*store.Store
	keys *seal.Keys
	base storedTarget
}

// split divides the wanted blocks between the log and the base.
func (t replayedTarget) split(w store.Want) (logged, older store.Want, _ error) {
	absent, err := t.Absent(w.Ino, w.Chunk)
	logged, older = w, w
	logged.Blocks, older.Blocks = w.Blocks.Without(absent.Blocks), w.Blocks.And(absent.Blocks)
	return logged, older, err
}

func (t replayedTarget) Seals(w store.Want, visit func(uint32, *record.Seal)) error {
	logged, older, err := t.split(w)
	if err != nil {
		return err
	}
	for first, n := range logged.Blocks.Runs() {
		seals, err := t.Store.Seals(w.Blob, first, n)
		if err != nil {
			return err
		}
		for i := range seals {
			visit(first+uint32(i), &seals[i])
		}
	}
	return t.base.Seals(older, visit)
}

func (t replayedTarget) Plaintext(w store.Want) ([]byte, error) {
	logged, older, err := t.split(w)
	var fromLog, fromBase store.Content
	if err == nil && !logged.IsZero() {
		if fromLog, err = t.Exporter.ExportTo(logged, store.Content{}); err == nil {
			_, err = decrypt(logged, fromLog, t.keys)
		}
	}
	if err == nil && !older.IsZero() {
		if fromBase, err = t.base.ExportTo(older, store.Content{}); err == nil {
			_, err = decrypt(older, fromBase, t.base.b.cfg.Catalogue.Keys)
		}
	}
	if err != nil {
		return nil, err
	}
	return fromLog.With(fromBase).Data, nil
}
