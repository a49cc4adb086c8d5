package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// replayFreeBytes is the free space required before each batch of records, so that the replay does
// not fill the disk.
const replayFreeBytes = 32 << 20

// replay durably applies the shipped log to a store that has the base snapshot's metadata. The
// base's blocks are downloaded later, except those that the log has overwritten or deleted.
func (s *Snapshot) replay(ctx context.Context, cfg store.Config) (err error) {
	to, err := store.Open(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	r := &replayer{cfg: cfg, to: to}
	if err = r.save(); err == nil {
		err = s.records(ctx, cfg.Keys, r.apply)
	}
	if err != nil {
		return err
	}
	p, err := to.Filler.Progress(ctx)
	s.Blocks = p.Bytes / record.BlockSize
	return errors.Join(err, r.save())
}

type replayer struct {
	cfg     store.Config
	to      *store.Store
	unsaved int // bytes applied since the last checkpoint
}

func (r *replayer) apply(records []*record.Record) error {
	if space, err := r.cfg.FS.GetDiskUsage(r.cfg.Dir); err == nil && space.AvailBytes < replayFreeBytes {
		return fmt.Errorf("replay the shipped log in %s: %w", r.cfg.Dir, syscall.ENOSPC)
	}
	entries, index := make([]store.Entry, len(records)), r.to.Position().Index
	for i, next := range records {
		entries[i] = store.Entry{Index: index + 1 + record.Index(i), Record: next}
		r.unsaved += next.DataBytes()
	}
	if err := r.to.Apply(entries); err != nil || r.unsaved < unsaved {
		return err
	}
	return r.save()
}

// save takes a checkpoint and reclaims the space of deleted data.
func (r *replayer) save() error {
	at, err := r.to.Checkpoint()
	if r.unsaved = 0; err != nil {
		return err
	}
	return r.to.Reclaimer.Reclaim(at.Index, false)
}

// records calls visit with every record between the base snapshot and the target position, exactly
// once and encrypted with keys.
func (s *Snapshot) records(ctx context.Context, keys *seal.Keys, visit func([]*record.Record) error) error {
	p := s.Position
	if err := s.source.Keys.Learn(p.Incarnation, p.Salt); err != nil {
		return err
	}
	at, scratch := s.base(0).Acceptance, make([]byte, record.BlockSize+seal.Spare)
	for n := s.log.First; n < s.log.End; n++ {
		err := s.log.read(ctx, n, func(records []*record.Record) error {
			next := at
			records = slices.DeleteFunc(records, func(r *record.Record) bool {
				return r.Name.Seq <= at.Last || r.Name.Seq > p.Seq
			})
			for _, r := range records {
				if !next.Step(r.Kind, r.Name) {
					return fmt.Errorf("%w: %s has record %v, which cannot follow record %d",
						pack.ErrDamaged, s.log.key(n), r.Name, next.Last)
				}
				if err := s.resealRecord(r, keys, scratch); err != nil {
					return fmt.Errorf("%s: %w", s.log.key(n), err)
				}
			}
			at = next
			return visit(records)
		})
		if err != nil {
			return s.log.withAdvice(ctx, n, err)
		}
	}
	if at.Last != p.Seq {
		return fmt.Errorf("%w: the log ends with record %d, expected %d", pack.ErrDamaged, at.Last, p.Seq)
	}
	return nil
}

// resealRecord verifies the blocks of a record against their original checksums and encrypts them
// in place.
func (s *Snapshot) resealRecord(r *record.Record, keys *seal.Keys, scratch []byte) error {
	for _, o := range r.Ops {
		for i := range o.Seals {
			block := o.Data[i*record.BlockSize:][:record.BlockSize]
			if err := s.resealBlock(&o.Seals[i], scratch, block, keys); err != nil {
				return err
			}
			copy(block, scratch)
		}
	}
	return nil
}

// verify reads the entire log of a base snapshot and returns the interval that it covers.
func (l segments) verify(ctx context.Context, base pack.Number) (*Window, error) {
	last, err := l.last(ctx)
	if err != nil {
		return nil, err
	}
	s, err := l.snapshotAt(ctx, base, last, pack.Forever)
	if err != nil {
		return nil, err
	}
	if err := s.records(ctx, l.source.Keys, func([]*record.Record) error { return nil }); err != nil {
		return nil, err
	}
	return &Window{From: l.Since, Until: s.Time}, nil
}
