package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
)

const (
	holdLimit   = 10 * time.Second // maximum time that writes are blocked
	cleanUpTime = 10 * time.Second
)

// Take runs the hooks and freezes all volumes between them. It works during a bucket outage. After
// an error, no group exists. The caller must ensure that only one Take runs in a pod at a time.
func (s *Snapshot) Take(ctx context.Context) error {
	if s.nameIsTaken(ctx) {
		return inventory.ErrExists
	}
	s.Members = nil
	for _, p := range s.parts() {
		s.Members = append(s.Members, inventory.Member{Volume: p.Name, ID: p.ID})
	}
	if err := s.runBefore(ctx); err != nil {
		return errors.Join(err, s.RunAfter(ctx))
	}
	if err := s.freeze(ctx); err != nil {
		defer s.Discard(ctx)
		return errors.Join(err, s.RunAfter(ctx))
	}
	prepared, errHooks := len(s.Hooks.Before) > 0, s.RunAfter(ctx)
	for _, p := range s.Pods {
		if prepared && errHooks == nil && !p.idle() {
			errHooks = s.Runtime.Undisturbed(ctx, p.Name)
		}
	}
	s.Time, s.Consistency = s.Members[0].Time, inventory.Crash
	if errHooks != nil {
		s.Warn(fmt.Errorf("the snapshot is only crash-consistent: %w", errHooks))
	} else if prepared {
		s.Consistency = inventory.Application
	}
	return nil
}

// nameIsTaken reports whether the group's name is already in use, if the bucket responds quickly.
// This avoids disturbing the pods for a snapshot that Store would reject.
func (s *Snapshot) nameIsTaken(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	inv, err := s.Inventory.Read(ctx)
	return err == nil && inv.Group(s.Name) != nil
}

func (s *Snapshot) freeze(ctx context.Context) (err error) {
	holds, began := make([]snapshotapi.Result, len(s.Members)), time.Now()
	if len(holds) > 1 { // a single volume is consistent without a hold
		defer func() { s.Held = min(time.Since(began), holdLimit) }()
		err = s.hold(ctx, holds)
	}
	ctx = context.WithoutCancel(ctx) // an abandoned freeze request would leave an orphaned snapshot
	if err == nil {
		err = s.each(func(p part) error {
			a, err := s.request(ctx, p, snapshotapi.Request{Op: snapshotapi.Create,
				Name: s.Name, Schedule: s.Schedule, Full: s.Full, Hold: holds[p.index].Hold})
			s.Members[p.index].Time = a.Time
			return err
		})
	}
	if err != nil {
		_ = s.each(func(p part) (err error) { // release the holds now instead of letting them expire
			if hold := holds[p.index].Hold; hold != "" {
				_, err = s.request(ctx, p, snapshotapi.Request{Op: snapshotapi.Release, Hold: hold})
			}
			return err
		})
	}
	return err
}

func (s *Snapshot) hold(ctx context.Context, holds []snapshotapi.Result) error {
	// Check that all sidecars respond first, so that an unavailable sidecar does not block the
	// writes of the other pods.
	err := s.each(func(p part) error {
		ctx, cancel := context.WithTimeout(ctx, holdLimit)
		defer cancel()
		if _, err := s.Runtime.Call(ctx, p.pod, snapshotapi.Request{Op: snapshotapi.Status, Volume: p.Name}); err != nil {
			return fmt.Errorf("the sidecar of pod %s is not responding: %w", p.pod, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.each(func(p part) (err error) {
		if !p.Idle {
			holds[p.index], err = s.request(ctx, p, snapshotapi.Request{Op: snapshotapi.Hold, Limit: holdLimit})
		}
		return err
	})
}

// Discard deletes the volumes' snapshots of a failed group. It also works after ctx is canceled.
func (s *Snapshot) Discard(ctx context.Context) {
	if err := s.TryDiscard(ctx); err != nil {
		s.warnOfLeftovers(err)
	}
}

// TryDiscard is like Discard, for a caller that can retry. It returns an error if Store may have
// pinned the snapshots and the cause is temporary, because nothing else removes those pins.
func (s *Snapshot) TryDiscard(ctx context.Context) error {
	if !slices.ContainsFunc(s.Members, func(m inventory.Member) bool { return !m.Time.IsZero() }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTime)
	defer cancel()
	volumes := make([]inventory.Volume, len(s.Members))
	var unstored atomic.Bool // Store pins nothing until all members are stored
	_ = s.each(func(p part) error {
		ctx, cancel := context.WithTimeout(ctx, cleanUpTime/2)
		defer cancel()
		if volumes[p.index] = p.Volume.Volume; s.Members[p.index].Time.IsZero() {
			unstored.Store(true)
		} else if _, err := s.request(ctx, p, snapshotapi.Request{Op: snapshotapi.Cancel, Name: s.Name}); err == nil {
			unstored.Store(true)
		}
		return nil
	})
	err := s.Inventory.Discard(ctx, s.Group, volumes)
	if err == nil {
		return nil
	} else if !unstored.Load() && (bucket.Temporary(err) || errors.Is(err, inventory.ErrKeyLookup) || ctx.Err() != nil) {
		return err
	}
	s.warnOfLeftovers(err)
	return nil
}

func (s *Snapshot) warnOfLeftovers(err error) {
	s.Warn(fmt.Errorf("cleanup failed, some volumes may still have a snapshot named %s: %w", s.Name, err))
}
