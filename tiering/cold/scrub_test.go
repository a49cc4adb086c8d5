package cold_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/bubble"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/scrub"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume/report"
)

// The tests of package scrub are here, because they need a volume that can evict.

// newScrubber returns a scrubber for which a pass is always due. With repairs, it acts as on an owner.
func (v *volume) newScrubber(repairs bool) *scrub.Scrubber {
	return v.scrubberWith(scrub.Budget{Every: time.Nanosecond}, repairs)
}

func (v *volume) scrubberWith(b scrub.Budget, repairs bool) *scrub.Scrubber {
	return scrub.New(scrub.Config{Catalogue: v.client(), Logger: quiet, Pace: func(context.Context, int64) {},
		Budget:   func() scrub.Budget { return b },
		Repaired: func(pack.Number) {},
		Observe:  func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) },
		Repair: func(ctx context.Context) error {
			if !repairs {
				return nil
			}
			return v.queueSnapshot(ctx, snapshot.Request{Automatic: true})
		}})
}

// queueSnapshot is like upload, but can read cold data.
func (v *volume) queueSnapshot(ctx context.Context, r snapshot.Request) error {
	q := v.newQueue()
	if _, err := q.Freeze(ctx, r, snapshot.FreezeHooks{Sync: v.sync}); err != nil {
		return err
	}
	return q.Next(ctx)
}

func (v *volume) scrub(s *scrub.Scrubber) report.BucketScrub {
	v.t.Helper()
	for more := true; more; {
		var err error
		more, err = s.Step(v.t.Context())
		require.NoError(v.t, err)
	}
	st := *s.Status()
	st.Completed, st.Behind = time.Time{}, false
	return st
}

func (v *volume) newest() *pack.Manifest {
	s, err := restore.Find(v.t.Context(), v.client(), 0)
	require.NoError(v.t, err)
	return s.Manifest
}

// requireRestorable restores the newest snapshot, and compares it with the volume.
func (v *volume) requireRestorable() {
	v.t.Helper()
	restored := v.newVolume("restored", true)
	restored.files = maps.Clone(v.files)
	require.NoError(v.t, restored.restoreFrom(v.t.Context(), v, 0, false))
	restored.start().readAll()
	restored.stop()
}

// TestScrubSimulation overwrites data, restarts the owner, and deletes packs or flips a bit anywhere in
// them. After each scrub, the next snapshot must restore completely, whichever process uploads it.
func TestScrubSimulation(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+max(longtest.Seeds(*seeds)/4, 1); seed++ {
		t.Logf("seed %d", seed)
		w := newWorld(t, seed)
		// It takes a few attempts to distinguish a corrupt object from a corrupt transfer.
		w.bucket = bucket.New(w, bucket.Config{Patience: time.Second, FirstPause: time.Millisecond})
		v := w.newVolume("source", w.rng.IntN(4) > 0)
		v.packs, v.inline = 8, int64(seed%2)
		v.start()
		for range 6 {
			v.create(block + w.rng.IntN(16*block))
		}
		for range 5 {
			require.NoError(t, v.write(v.inodes()[w.rng.IntN(6)], block*w.rng.IntN(8), w.bytes(4*block)))
			require.NoError(t, v.queueSnapshot(t.Context(), snapshot.Request{}))
			require.Zero(t, v.scrub(v.newScrubber(false)).Found, "nothing new is lost")

			m := v.newest()
			require.Equal(t, v.inline > 0, m.Paged())
			lost := m.Packs[w.rng.IntN(len(m.Packs))]
			if key := v.id.Pack(lost.ID); w.rng.IntN(3) == 0 {
				require.NoError(t, w.bucket.Delete(t.Context(), key))
			} else {
				w.Corrupt(key, w.rng.IntN(int(lost.Size)))
			}
			repairs := w.rng.IntN(2) == 0
			s := v.newScrubber(repairs)
			require.Equal(t, 1, v.scrub(s).Found)
			if !repairs {
				require.Equal(t, 1, s.Status().Lost)
				if w.rng.IntN(2) == 0 {
					v.stop()
					v.start()
				}
				require.NoError(t, v.queueSnapshot(t.Context(), snapshot.Request{}))
			}
			st := v.scrub(s)
			require.Zero(t, st.Lost)
			require.EqualValues(t, m.Number, st.NewestDamaged)
			v.requireRestorable()
		}
		v.stop()
	}
}

const packBytes = 32 * block

// scrubbedVolume returns a volume with a snapshot of eight packs.
func scrubbedVolume(t *testing.T) *volume {
	v := newWorld(t, 1).newVolume("source", true)
	v.packs = packBytes / block
	v.start()
	for range 8 {
		v.create(packBytes)
	}
	v.snapshot()
	return v
}

func TestARepairUploadsOnlyTheLostPack(t *testing.T) {
	v := scrubbedVolume(t)
	v.Corrupt(v.id.Pack(v.newest().Packs[3].ID), 5000)
	before, s := v.Size(), v.newScrubber(true)
	require.Equal(t, report.BucketScrub{Found: 1, Damaged: 1, NewestDamaged: 1}, v.scrub(s))
	require.Less(t, v.Size()-before, int64(2*packBytes))

	require.NoError(t, v.client().Delete(t.Context(), 1, false))
	require.Equal(t, report.BucketScrub{Found: 1}, v.scrub(s))
}

// TestLostColdDataDoesNotStopSnapshots corrupts blocks that no replica has, and then puts them back.
func TestLostColdDataDoesNotStopSnapshots(t *testing.T) {
	v := scrubbedVolume(t)
	v.limit.Store(1)
	require.Positive(t, v.round().Evicted)
	key := v.id.Pack(v.newest().Packs[3].ID)
	v.Corrupt(key, 5000)
	s := v.newScrubber(true)
	_, err := s.Step(t.Context())
	require.Error(t, err)
	require.Equal(t, report.BucketScrub{Found: 1, Lost: 1, Irreparable: true}, v.scrub(s))
	require.NoError(t, v.queueSnapshot(t.Context(), snapshot.Request{}))

	v.Corrupt(key, 5000) // flips the bit back
	require.Equal(t, report.BucketScrub{Found: 1}, v.scrub(s))
	v.requireRestorable()
}

func TestNothingIsEvictedToALostPack(t *testing.T) {
	v := scrubbedVolume(t)
	v.Corrupt(v.id.Pack(v.newest().Packs[3].ID), 5000)
	require.Equal(t, 1, v.scrub(v.newScrubber(false)).Lost)
	v.limit.Store(1)
	require.Equal(t, int64(7*packBytes), v.round().Evicted)
	v.readAll()
}

func TestAFailingBucketLosesNoPack(t *testing.T) {
	v := scrubbedVolume(t)
	s := v.newScrubber(false)
	for seed := range uint64(20) {
		v.Fail(faulty.Faults{Seed: seed, Passing: 0.5, Lost: 0.2, Stall: time.Millisecond})
		_, _ = s.Step(t.Context())
	}
	v.Fail(faulty.Faults{})
	v.Settle()
	require.Equal(t, report.BucketScrub{}, v.scrub(s))
}

// stalled returns the value of the gauge remora_bucket_scrub_stalled.
func stalled(t *testing.T, s *scrub.Scrubber) bool {
	var all scrub.Scrubbers
	all.Add("source", s)
	registry := prometheus.NewPedanticRegistry()
	require.NoError(t, registry.Register(&all))
	families, err := registry.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == "remora_bucket_scrub_stalled" {
			return f.Metric[0].GetGauge().GetValue() == 1
		}
	}
	require.Fail(t, "the gauge is missing")
	return false
}

// inBubble runs f with a fake clock, while the volume is stopped.
func (v *volume) inBubble(t *testing.T, f func(*testing.T)) {
	v.stop()
	bubble.Test(t, func(inner *testing.T) {
		v.t = inner // a wait for a context from outside the bubble would stop the clock
		defer func() { v.t = t }()
		f(inner)
	})
	v.start()
}

// TestAnUnreadablePackDoesNotStopTheScrub makes one pack fail with an error that proves no loss, and
// corrupts a later one.
func TestAnUnreadablePackDoesNotStopTheScrub(t *testing.T) {
	for _, failure := range []error{bucket.ErrSlowDown, bucket.ErrUnavailable, bucket.ErrDenied} {
		v := scrubbedVolume(t)
		packs := v.newest().Packs
		v.broken.Store(v.id.Pack(packs[1].ID), failure)
		v.Corrupt(v.id.Pack(packs[5].ID), 5000)
		v.inBubble(t, func(t *testing.T) {
			b := scrub.Budget{Every: 24 * time.Hour}
			require.Equal(t, report.BucketScrub{Found: 1, Lost: 1, Failing: true}, v.scrub(v.scrubberWith(b, false)), failure)

			s, start := v.scrubberWith(b, false), time.Now() // a restart must not skip the suspect
			for v.scrub(s).Failing && time.Since(start) < 2*time.Hour {
				require.Zero(t, s.Status().Completed)
				require.True(t, stalled(t, s))
				time.Sleep(10 * time.Minute)
			}
			require.GreaterOrEqual(t, time.Since(start), time.Hour)
			require.Equal(t, 2, s.Status().Lost, failure)
			completed := s.Status().Completed
			require.NotZero(t, completed)
			require.False(t, stalled(t, s))

			time.Sleep(b.Every)
			require.Equal(t, report.BucketScrub{Lost: 2}, v.scrub(s))
			require.True(t, s.Status().Completed.After(completed), "the lost pack must not stop the next pass")
		})
		require.NoError(t, v.queueSnapshot(t.Context(), snapshot.Request{}))
		v.requireRestorable()
	}
}

func TestAPackThatRecoversOrAnOutageLosesNothing(t *testing.T) {
	v := scrubbedVolume(t)
	key := v.id.Pack(v.newest().Packs[1].ID)
	v.inBubble(t, func(t *testing.T) {
		s := v.scrubberWith(scrub.Budget{Every: 24 * time.Hour}, false)
		v.broken.Store(key, bucket.ErrSlowDown)
		require.Equal(t, report.BucketScrub{Failing: true}, v.scrub(s))
		for range 10 { // each outage begins after the step has read the catalog
			time.Sleep(time.Hour)
			gets := v.gets.Load()
			v.intercept(func(context.Context) error {
				if v.gets.Load() > gets {
					return bucket.ErrUnavailable
				}
				return nil
			})
			_, err := s.Step(t.Context())
			require.ErrorIs(t, err, bucket.ErrUnavailable)
		}
		v.intercept(nil)
		require.Equal(t, report.BucketScrub{Failing: true}, v.scrub(s))
		v.broken.Delete(key)
		time.Sleep(time.Hour)
		require.Equal(t, report.BucketScrub{}, v.scrub(s))
		require.NotZero(t, s.Status().Completed)
	})
}

// TestScrubKeepsItsBudget restarts the scrubber after every step.
func TestScrubKeepsItsBudget(t *testing.T) {
	v := scrubbedVolume(t)
	v.stop()
	var size int64
	for _, key := range slices.DeleteFunc(v.Keys(), func(key string) bool { return !strings.Contains(key, "/pack/") }) {
		size += int64(len(v.Object(key)))
	}
	bubble.Test(t, func(t *testing.T) {
		b, start, before := scrub.Budget{Every: 24 * time.Hour, Rate: 1 << 10}, time.Now(), v.got.Load()
		step := func() bool {
			more, err := v.scrubberWith(b, false).Step(t.Context())
			require.NoError(t, err)
			return more
		}
		steps := 1
		for ; step(); steps++ {
		}
		require.Greater(t, steps, 2)
		require.GreaterOrEqual(t, time.Since(start), time.Duration(size/b.Rate)*time.Second)
		require.InEpsilon(t, size, v.got.Load()-before, 0.1, "each pack is read once")

		before = v.got.Load()
		require.False(t, step())
		require.Less(t, v.got.Load()-before, int64(block), "no pass is due")
		time.Sleep(b.Every)
		require.True(t, step())
	})
}
