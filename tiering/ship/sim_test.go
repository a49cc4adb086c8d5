package ship_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/ship"
)

var (
	seeds     = flag.Uint64("seeds", 2, "number of simulations to run")
	firstSeed = flag.Uint64("seed", 1, "seed of the first simulation")
)

type tally struct{ Owners, Gaps, Windows, Restored, Refused int }

// TestSimulation ships a random history to a faulty bucket. Owners crash before any PUT or keep
// running after they are replaced, queues overflow, and unprotected snapshots are deleted under
// clock skew. A point-in-time restore must be exact or fail, every time that Status reported must
// be restorable, and all garbage must be collected in the end.
func TestSimulation(t *testing.T) {
	var seen tally
	for seed := *firstSeed; seed < *firstSeed+longtest.Seeds(*seeds) && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			s := &sim{seen: &seen, volume: newVolume(t, seed, ship.Config{Keep: time.Hour,
				QueueBytes: 8 << 10 << (seed % 7), Names: 1 + uint32(seed%4), BaseSegments: 3 + uint32(seed%5)})}
			s.end.Fail(faulty.Faults{Seed: seed, Passing: .05, Final: .01, Lost: .05, Late: .03, Content: .02,
				Stall: time.Microsecond})
			for range 70 {
				s.step()
			}
			s.end.Fail(faulty.Faults{})
			s.end.Settle()
			s.check()
			s.requireCollected()
		})
	}
	t.Logf("%+v", seen)
}

type sim struct {
	*volume
	seen     *tally
	replaced *ship.Shipper
	promised time.Time
	gaps     int64 // gaps of earlier owners
}

func (s *sim) step() {
	ctx := s.t.Context()
	switch n := s.rng.IntN(40); {
	case n < 14:
		s.write(1 + s.rng.IntN(3))
	case n < 18:
		require.NoError(s.t, s.shipper.Cut(ctx, false))
	case n < 33:
		s.ship()
	case n < 34:
		_ = s.snapshot(ctx)
	case n < 35:
		s.end.putsLeft.Store(s.rng.Int64N(7))
		s.ship()
		s.seen.Owners++
		s.replaced, s.gaps = s.shipper, s.gaps+s.shipper.Status().Gaps
		s.restart()
	case n < 37:
		s.skew += time.Duration(s.rng.IntN(81)-20) * time.Minute
		s.deleteAll(false)
	case n < 38:
		m := s.points[len(s.points)-1-s.rng.IntN(15)]
		if state, err := s.at(m.time); err == nil {
			require.Equal(s.t, m.state, state)
			s.seen.Restored++
		}
	case s.replaced != nil:
		_ = s.replaced.Send(ctx)
		_, _ = s.replaced.Rebase(ctx)
	}
}

func (s *sim) ship() {
	ctx := s.t.Context()
	_ = s.shipper.Flush(ctx)
	if snapshot, _ := s.shipper.Rebase(ctx); snapshot {
		s.write(s.rng.IntN(3))
		_ = s.snapshot(ctx)
	}
	if until := s.shipper.Status().Until; until.After(s.promised) {
		s.promised = until
	}
}

func (s *sim) check() {
	t := s.t
	s.deleteAll(false)
	if !s.promised.IsZero() { // simulate the loss of all nodes
		state, err := s.latest()
		require.NoError(t, err)
		since := s.points
		for len(since) > 1 && !since[1].time.After(s.promised) {
			since = since[1:]
		}
		// A gap may begin between two records of one step.
		require.True(t, s.gaps+s.shipper.Status().Gaps > 0 && s.reaches(s.promised) ||
			slices.ContainsFunc(since, func(m pointInTime) bool { return m.state == state }), "%s", state)
	}
	s.catchUp()
	s.requireLatest(s.Now())
	verdicts, err := restore.Verify(t.Context(), s.client(), 0)
	require.NoError(t, err)
	for _, v := range verdicts {
		require.Empty(t, v.Damage)
	}
	windows := s.windows()
	s.seen.Windows += len(windows)
	s.seen.Gaps += int(s.gaps + s.shipper.Status().Gaps)
	for range 4 {
		m := s.points[15+s.rng.IntN(len(s.points)-15)]
		inside := func(w restore.Window) bool { return !m.time.Before(w.From) && !m.time.After(w.Until) }
		if slices.ContainsFunc(windows, inside) {
			s.requirePoint(m)
			s.seen.Restored++
		} else {
			_, err := s.at(m.time)
			require.ErrorIs(t, err, restore.ErrTimeUnavailable)
			s.seen.Refused++
		}
	}
}

func (s *sim) reaches(t time.Time) bool {
	windows := s.windows()
	return len(windows) > 0 && !windows[len(windows)-1].Until.Before(t)
}

// deleteAll deletes all unpinned snapshots except the newest or, with force, all snapshots.
func (v *volume) deleteAll(force bool) {
	client, ctx := v.client(), v.t.Context()
	if c, err := client.Catalogue(ctx); err == nil {
		for _, entry := range c.Snapshots {
			if force {
				_ = client.ForceDelete(ctx, entry.Number)
			} else if c.Newest() != nil && entry.Number != c.Newest().Number {
				_ = client.Delete(ctx, entry.Number, false)
			}
		}
	}
	_, _ = client.Sweep(ctx, catalogue.SweepOptions{Now: true})
}

func (v *volume) requireCollected() {
	for range 2 {
		v.skew += 2 * catalogue.Grace
		v.deleteAll(true)
	}
	for _, key := range v.end.Keys() {
		require.True(v.t, key == "v/uid/catalogue" || strings.HasPrefix(key, "key/"), "%s was not garbage collected", key)
	}
}
