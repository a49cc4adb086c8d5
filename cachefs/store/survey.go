package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/record"
)

// survey reads the residencies and eviction marks that a store has at Open, to find the free slots
// and count the blocks. That work grows with the volume, so a large store may serve meanwhile:
//
//  1. New blobs extend the arena. Every blob of the checkpoint lies within the file, and replay names
//     the later ones (see repairSeals and Adopt).
//  2. A slot that is freed meanwhile was used at Open, so the survey does not free it again.
//  3. Counts is partial, but reports evicted data whenever there may be any.
type survey struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// arenaFile describes the arena's file at Open.
type arenaFile struct {
	path     string
	bytes    int64
	missing  bool
	hasSeals bool // the seal file exists
}

func (f arenaFile) slots() uint32 { return uint32((f.bytes + record.ChunkSize - 1) / record.ChunkSize) }

// Surveyor is the part of a Store that finds the used slots of the arena after a restart.
type Surveyor struct {
	*Store
	survey survey
}

func (s *Surveyor) statArena() (arenaFile, error) {
	f := arenaFile{path: filepath.Join(s.cfg.Dir, "arena"), hasSeals: s.db.seals.Exists()}
	info, err := s.cfg.FS.Stat(f.path)
	if f.missing = errors.Is(err, fs.ErrNotExist); f.missing {
		return f, nil
	} else if err != nil {
		return f, fmt.Errorf("open arena: %w", err)
	}
	f.bytes = info.Size()
	return f, nil
}

// loadArena opens the arena, and runs or starts the survey.
func (s *Surveyor) loadArena() error {
	file, err := s.statArena()
	if err != nil {
		return err
	}
	// A complete store with a seal file has no outdated eviction marks (see repairEvictions).
	later := s.Filler.Complete() && file.hasSeals && s.cfg.SurveyAbove > 0 && file.slots() > s.cfg.SurveyAbove
	var used usedSlots
	if !later { // a corrupt store must stay unchanged
		if used, err = s.readResidencies(context.Background(), s.db.pebble, file); err != nil {
			return err
		}
	}
	if s.arena, err = openArena(s.db.disk, file.path, max(file.slots(), used.next), s.db.seals); err != nil {
		return err
	}
	if err := s.blobs.checkForEvictions(); err != nil {
		return err
	}
	if later {
		s.startSurvey(file)
		return nil
	}
	if err := s.Evictor.repairEvictions(); err != nil {
		return err
	}
	return s.finishSurvey(context.Background(), s.db.pebble, used)
}

func (s *Surveyor) startSurvey(file arenaFile) {
	ctx, cancel := context.WithCancel(context.Background())
	s.survey = survey{cancel, make(chan struct{})}
	s.blobs.blocks.partial.Store(true)
	atOpen := s.db.pebble.NewSnapshot()
	go func() {
		defer close(s.survey.done)
		defer atOpen.Close()
		select {
		case <-s.arena.replayed: // until then, Adopt may claim slots and frozen states may be loaded
		case <-ctx.Done():
			return
		}
		used, err := s.readResidencies(ctx, atOpen, file)
		if err == nil {
			err = s.finishSurvey(ctx, atOpen, used)
		}
		if err != nil && ctx.Err() == nil {
			_ = s.fail(err) // the next write returns it
		}
	}()
}

// AwaitSurvey waits until Counts is no longer partial. It must not be called before the first Reclaim.
func (s *Surveyor) AwaitSurvey(ctx context.Context) error {
	if s.survey.done == nil {
		return nil
	}
	select {
	case <-s.survey.done:
		return s.failure()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (v survey) close() {
	if v.done != nil {
		v.cancel()
		<-v.done
	}
}

// usedSlots summarizes the residencies.
type usedSlots struct {
	set    slotSet
	next   uint32 // follows all slots of the set
	blocks int64
}

// readResidencies returns ErrCorrupt if the arena is missing, or ends before a block that was durable
// at the checkpoint. Newer blocks may be missing, because replay rewrites them.
func (s *Surveyor) readResidencies(ctx context.Context, from pebble.Reader, file arenaFile) (usedSlots, error) {
	at, used := s.cfg.Checkpoint.Acceptance, usedSlots{}
	err := s.db.scanOf(from, []byte{residencyPrefix}, []byte{residencyPrefix + 1}, func(_, value []byte) error {
		r, err := decodeResidency(value)
		durable := r.last.Epoch < at.Epoch || r.last.Epoch == at.Epoch && r.last.Seq <= at.Last
		switch {
		case err != nil:
			return err
		case r.filed.Groups != 0 && !file.hasSeals:
			return missingFile(filepath.Join(s.cfg.Dir, SealFileName))
		case file.missing:
			return missingFile(file.path)
		case durable && r.end() > file.bytes:
			return fmt.Errorf("%w: data file %s has %d bytes, but at least %d were synced; it was truncated or only partly copied",
				ErrCorrupt, file.path, file.bytes, r.end())
		case s.survey.done != nil && used.set.has(r.slot): // a truncated arena was extended before its survey
			return fmt.Errorf("%w: two blobs have slot %d of data file %s", ErrCorrupt, r.slot, file.path)
		}
		if file.hasSeals && !s.db.seals.movable.Load() && r.movable(s.cfg.MinFiledBlocks) {
			s.db.seals.movable.Store(true)
		}
		used.set.add(r.slot)
		used.next, used.blocks = max(used.next, r.slot+1), used.blocks+int64(r.present.Count())
		return ctx.Err()
	})
	return used, err
}

func missingFile(path string) error {
	return fmt.Errorf("%w: %s is missing, but the metadata refers to it", ErrCorrupt, path)
}

// finishSurvey counts the evicted blocks, and hands the free slots to the arena.
func (s *Surveyor) finishSurvey(ctx context.Context, from pebble.Reader, used usedSlots) error {
	var evicted int64
	err := s.db.scanOf(from, []byte{evictedPrefix}, []byte{evictedPrefix + 1}, func(key, value []byte) error {
		e, err := decodeEviction(key, value)
		evicted += int64(e.Blocks.Count())
		return cmp.Or(err, ctx.Err())
	})
	if err != nil {
		return err
	}
	s.Freezer.frozen.inherit(s.arena, used.set)
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	s.blobs.blocks.sealed.Add(used.blocks)
	s.blobs.blocks.evicted.Add(evicted)
	s.blobs.blocks.partial.Store(false)
	return nil
}

// end returns the arena offset at which the blob's last present block ends.
func (r *residency) end() int64 {
	for i, word := range slices.Backward(r.present[:]) {
		if word != 0 {
			return offset(r.slot, uint32(64*i+bits.Len64(word)))
		}
	}
	return 0
}
