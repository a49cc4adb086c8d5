package cold

import (
	"bytes"
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// repin moves the replica's pin to the newest suitable snapshot, or removes the pin if it is not
// needed. Afterwards, t.pinned is the pinned snapshot or nil. The caller must hold t.rounding.
func (t *Tier) repin(ctx context.Context, s *store.Store, evicting bool) error {
	confirmed := t.pinned
	t.pinned = nil
	c, err := t.cfg.Catalogue.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		c = &pack.Catalogue{}
	} else if err != nil {
		return err
	}
	t.lost = c.Scrub.Lost
	move := catalogue.Move{Replica: t.cfg.ID, From: c.PinnedBy(t.cfg.ID), Members: t.cfg.Members}
	var to *restore.Snapshot
	// A frozen state may need blocks that were evicted and have since been overwritten.
	if evicting || s.Counts().EvictedBytes > 0 || move.From != 0 && len(s.Freezer.Frozen()) > 0 {
		if to, err = t.choose(ctx, s, c); err != nil {
			return err
		} else if to != nil {
			move.To = to.Number
		}
	}
	if to == nil && s.Counts().EvictedBytes > 0 && t.origin.Load() == nil {
		t.warn(ctx, "cannot read cold data; set --bucket to the URL that the data was evicted to", errNotInBucket)
	}
	others := t.pinnedByOthers(c) // MovePin drops the pins of replicas that were removed
	t.unpinned.Store(move.From == 0 && move.To == 0 && len(others) == 0 && s.Counts().EvictedBytes == 0)
	if move.From != move.To || to != nil && (confirmed == nil || confirmed.Number != to.Number) || t.anyRemoved(ctx, others) {
		// Take a checkpoint first, so that a power failure cannot bring back a state that needs the
		// older snapshot.
		if err := t.cfg.Replica.Checkpoint(ctx); err != nil {
			return err
		}
		if err := t.cfg.Catalogue.MovePin(ctx, move); err != nil {
			return err
		}
	}
	if t.pinned = to; to != nil {
		if t.reading.Store(to); to != confirmed {
			to.DropOtherIndexes()
		}
	}
	return nil
}

// choose returns the snapshot to pin: the newest if it contains all evicted blocks, and otherwise
// the currently pinned one. It returns nil if there is no suitable snapshot.
func (t *Tier) choose(ctx context.Context, s *store.Store, c *pack.Catalogue) (*restore.Snapshot, error) {
	if c.Newest() == nil {
		return nil, nil
	}
	newest, err := t.snapshot(ctx, c.Newest().Number)
	if err != nil {
		return nil, err
	}
	suitable, err := hasEvicted(newest, s)
	if err != nil {
		return nil, err
	}
	if n := c.PinnedBy(t.cfg.ID); n != 0 && n != newest.Number {
		pinned, err := t.snapshot(ctx, n)
		// An older release may have stored an earlier state under a higher number.
		outOfOrder := err == nil && pinned.Position.After(newest.Position) && s.Counts().EvictedBytes > 0
		if !suitable || outOfOrder || err != nil && !isLost(err) {
			return pinned, err
		}
	} else if n != 0 {
		return newest, nil
	}
	if suitable {
		return newest, nil
	}
	if s.Counts().EvictedBytes > 0 && t.origin.Load() == nil {
		return t.findCovering(ctx, s, c)
	}
	return nil, nil
}

// hasEvicted reports whether a snapshot that is newer than the pinned one contains all blocks that
// the store has evicted. That is the case if the store has passed through the snapshot's exact
// state, because an evicted block has not changed since before then. For a snapshot of an earlier
// owner this is unknown, because that owner's last records may have been lost.
func hasEvicted(newer *restore.Snapshot, s *store.Store) (bool, error) {
	p, at := newer.Position, s.Position().Acceptance
	owner, _, err := s.Get(meta.SaltKey(uint32(p.Incarnation)))
	if err != nil || !bytes.HasSuffix(owner, p.Salt) {
		// The snapshot is from a diverged history, where the same seal names identify different
		// blocks.
		return false, err
	}
	return s.Counts().EvictedBytes == 0 || at.Incarnation == p.Incarnation && at.Last >= p.Seq, nil
}
