package cold_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// TestFrozenSimulation keeps snapshots queued while their data is overwritten, evicted and fetched.
// It injects bucket faults, crashes and power failures, and deletes every snapshot that can be
// deleted. Half of the volumes are lazy restores. Every snapshot must reach the bucket, and must
// match the volume at its point in time both on disk and in the bucket.
func TestFrozenSimulation(t *testing.T) {
	var seen frozenTally
	for seed := *firstSeed; seed < *firstSeed+longtest.Seeds(*seeds) && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { newFrozenSim(newWorld(t, seed), &seen).run() })
	}
	t.Logf("%+v", seen)
}

type frozenTally struct{ Taken, Refused, Stored, FailedUploads, ReadWaiting, Evictions, Cuts, Lazy int }

type frozenSim struct {
	sim
	queue   *snapshot.Queue
	moments map[string]files // expected contents of snapshots not yet seen in the bucket
	taken   int
	count   *frozenTally
}

func newFrozenSim(w *world, count *frozenTally) *frozenSim {
	v := w.newVolume("source", w.rng.IntN(4) > 0)
	v.packs = 8 << w.rng.IntN(4)
	s := &frozenSim{volume: v.start(), volumes: []*volume{v}, moments: map[string]files{}, count: count}
	for range 4 {
		v.create(block + w.rng.IntN(8*block))
	}
	if n := v.snapshot(); w.rng.IntN(2) == 0 {
		v.stop()
		clone := w.newVolume("clone", v.key != nil)
		clone.files, clone.packs = maps.Clone(v.files), v.packs
		require.NoError(w.t, clone.restoreFrom(w.t.Context(), v, n, true))
		s.volume, s.volumes = clone.start(), append(s.volumes, clone)
		count.Lazy++
	}
	s.queued, s.queue = true, s.newQueue()
	return s
}

func (v *volume) newQueue() *snapshot.Queue {
	return snapshot.NewQueue(snapshot.Config{Replica: v.group, Cold: v.tier, Upload: upload.Config{
		Bucket: v.bucket, Volume: v.id, Name: string(v.id), Keys: v.sealing, FS: v.fs, Dir: "disks",
		Rand: rand.Reader, Now: v.now, Logger: quiet, Names: 4, PackBlocks: v.packs,
		InlineBytes: v.inline, MayPage: func() bool { return v.inline > 0 }}})
}

func (s *frozenSim) run() {
	s.fail()
	for i := range 48 {
		if i%12 == 0 {
			s.limit.Store(int64(s.rng.IntN(3)) * 4 * block)
		}
		switch n := s.rng.IntN(20); {
		case n < 7:
			s.change()
		case n < 10:
			s.take()
		case n < 17:
			s.work()
		case n < 18:
			s.cut()
		default:
			s.verify()
			s.fail()
			s.deleteAll()
		}
	}
	s.verify()
	for range store.MaxFrozen {
		require.NoError(s.t, s.queue.Next(s.t.Context()))
	}
	s.verify()
	require.Empty(s.t, s.moments)
	require.Empty(s.t, s.group.Store().Freezer.Frozen())
	s.readAll()
}

func (s *frozenSim) take() {
	s.taken++
	r, waiting := snapshot.Request{Name: fmt.Sprint("s", s.taken), Full: s.rng.IntN(3) == 0}, s.queue.Waiting()
	_, err := s.queue.Freeze(s.t.Context(), r, snapshot.FreezeHooks{Sync: s.sync})
	if len(waiting) == store.MaxFrozen {
		require.ErrorIs(s.t, err, store.ErrTooManyFrozen)
		s.count.Refused++
		return
	}
	require.NoError(s.t, err)
	s.moments[r.Name] = maps.Clone(s.files)
	s.count.Taken++
}

func (s *frozenSim) work() {
	s.settle()
	switch ctx, n := s.t.Context(), s.rng.IntN(7); {
	case n < 3:
		if s.queue.Next(ctx) != nil {
			s.count.FailedUploads++
		}
	case n < 6:
		if res, _ := s.tier.Round(ctx); res.Evicted > 0 {
			s.count.Evictions++
		}
	default:
		_ = s.tier.Fill(ctx)
	}
}

func (s *frozenSim) cut() {
	require.NoError(s.t, s.sync(s.t.Context()))
	fs := s.cutDuring(s.fs, s.work)
	s.stop()
	require.NoError(s.t, checktest.Intact(fs, s.path, s.key))
	s.fs = fs
	s.queue = s.start().newQueue()
	s.count.Cuts++
}

// verify reads the snapshots twice. With faults, a read may fail but must not return wrong data.
// Without faults, every read must succeed.
func (s *frozenSim) verify() {
	ctx := s.t.Context()
	for _, faults := range []bool{true, false} {
		if !faults {
			s.Fail(faulty.Faults{})
			s.Settle()
		}
		b := browse.New(browse.Config{Catalogue: s.queue.Catalogue(), Queue: s.queue})
		for _, name := range slices.Sorted(maps.Keys(s.moments)) {
			entry, err := b.Find(ctx, name)
			if err == nil {
				err = b.Read(ctx, entry, func(im cachefs.Image) error { return s.compare(im, s.moments[name]) })
			}
			if faults {
				continue
			}
			if require.NoError(s.t, err, "%s of %+v", name, s.queue.Recent()); entry.Number == 0 {
				s.count.ReadWaiting++
				continue
			}
			s.count.Stored++
			delete(s.moments, name)
		}
	}
}

// compare fails the test if the image returns wrong data.
func (v *volume) compare(im cachefs.Image, want files) error {
	fs := cachefs.ReadOnly(im, v.sealing)
	for _, ino := range slices.Sorted(maps.Keys(want)) {
		got := make([]byte, len(want[ino])+1)
		n, err := fs.Read(&cachefs.Caller{}, ino, 0, got)
		if err != nil {
			return err
		}
		require.True(v.t, bytes.Equal(want[ino], got[:n]), "inode %d differs from its content at the snapshot", ino)
	}
	return nil
}

func (v *volume) freeze(q *snapshot.Queue, r snapshot.Request) files {
	_, err := q.Freeze(v.t.Context(), r, snapshot.FreezeHooks{Sync: v.sync})
	require.NoError(v.t, err)
	return maps.Clone(v.files)
}

func (v *volume) requireSnapshot(q *snapshot.Queue, name string, want files) {
	b := browse.New(browse.Config{Catalogue: q.Catalogue(), Queue: q})
	entry, err := b.Find(v.t.Context(), name)
	require.NoError(v.t, err)
	require.NoError(v.t, b.Read(v.t.Context(), entry, func(im cachefs.Image) error { return v.compare(im, want) }))
}

// TestSnapshotIsPointInTime checks that a snapshot contains the last unsynced write before it, and
// none of the writes that race with its readers and its upload.
func TestSnapshotIsPointInTime(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	q, ino := v.newQueue(), v.create(300*block)
	// The last write is delayed as long as possible: it commits only when Freeze waits for it.
	last := sync.OnceFunc(func() { require.NoError(t, v.write(ino, 0, v.bytes(block))) })
	_, err := q.Freeze(t.Context(), snapshot.Request{Name: "then"},
		snapshot.FreezeHooks{Sync: func(ctx context.Context) error { last(); return v.sync(ctx) }})
	require.NoError(t, err)
	last()
	was := maps.Clone(v.files)
	require.NoError(t, v.write(ino, 0, v.bytes(block)))
	v.settle()
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for i := range 30 {
			_ = v.write(ino, 10*i*block, v.bytes(3*block))
			v.settle()
		}
	})
	v.requireSnapshot(q, "then", was)
	require.NoError(t, q.Next(t.Context()))
	require.Empty(t, q.Waiting())
	v.requireSnapshot(q, "then", was)
}

// TestNothingWaitsForTheBucket blocks each request of an upload, and checks that the volume can
// still be written, synced, read and snapshotted.
func TestNothingWaitsForTheBucket(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	q, ino := v.newQueue(), v.create(20*block)
	was := v.freeze(q, snapshot.Request{Name: "first"})
	var one sync.Mutex
	var local sync.WaitGroup
	v.intercept(func(context.Context) error {
		one.Lock()
		defer one.Unlock()
		if t.Failed() {
			return nil
		}
		done := make(chan struct{})
		local.Go(func() {
			defer close(done)
			require.NoError(t, v.write(ino, v.rng.IntN(20)*block, v.bytes(block)))
			v.freeze(q, snapshot.Request{Name: "next"})
			require.NoError(t, q.Cancel("next"))
			v.readAll()
		})
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Error("local I/O waits for the bucket")
		}
		return nil
	})
	require.NoError(t, q.Next(t.Context()))
	local.Wait()
	v.intercept(nil)
	v.requireSnapshot(q, "first", was)
}

// TestFrozenStatesYieldDiskSpace checks that a scheduled snapshot is aborted when frozen states
// exceed their share of the disk, and a manual snapshot only when a write needs the space.
func TestFrozenStatesYieldDiskSpace(t *testing.T) {
	const size = 4 << 20
	v := newWorld(t, 1).newVolume("source", false).start()
	q, ino := v.newQueue(), v.create(size)
	was := v.freeze(q, snapshot.Request{Name: "mine"})
	v.freeze(q, snapshot.Request{Name: "hourly-1", Schedule: "hourly"})
	require.NoError(t, v.write(ino, 0, v.bytes(size)))
	v.settle()
	require.NoError(t, v.group.Checkpoint(t.Context()))
	v.fs.Limit(1 << 30)
	q.Guard(t.Context())
	require.Len(t, q.Waiting(), 2)

	v.fs.Limit(size * 100 / snapshot.SharePercent)
	q.Guard(t.Context())
	require.Len(t, q.Waiting(), 1)
	_, err := q.Wait(t.Context(), "hourly-1")
	require.ErrorContains(t, err, "more than 20 % of the disk")
	v.requireSnapshot(q, "mine", was)

	v.fs.Limit(1 << 30)
	v.fs.Limit(1<<30 - v.group.DiskRoom())
	v.create(size / 4)
	require.Empty(t, v.group.Store().Freezer.Frozen())
	q.Guard(t.Context())
	st, err := q.Wait(t.Context(), "mine")
	require.ErrorContains(t, err, "writes need the space")
	require.Equal(t, snapshot.Failed, st.Phase)
	v.readAll()
}

// TestAutomaticSnapshotsYieldQueueSlots checks that automatic snapshots neither accumulate during a
// bucket outage nor cause another snapshot to be rejected.
func TestAutomaticSnapshotsYieldQueueSlots(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	q := v.newQueue()
	for _, automatic := range []bool{false, true, true, false, false} {
		v.freeze(q, snapshot.Request{Automatic: automatic})
	}
	require.Len(t, q.Waiting(), store.MaxFrozen)
	v.intercept(func(context.Context) error { return errors.New("unavailable") })
	require.Error(t, q.Next(t.Context()))
	require.Len(t, q.Waiting(), 3)
	for _, st := range q.Waiting() {
		require.False(t, st.Automatic)
		require.Contains(t, st.Error, "unavailable")
	}
}

// TestLostContentDoesNotBlockQueue checks that a snapshot is aborted if the bucket has lost its
// cold data, and that the next snapshot is stored.
func TestLostContentDoesNotBlockQueue(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	q, ino := v.newQueue(), v.create(20*block)
	v.snapshot()
	v.limit.Store(block)
	require.Positive(t, v.round().Evicted)
	for _, key := range v.Keys() {
		if strings.Contains(key, "/pack/") {
			require.NoError(t, v.Delete(t.Context(), key))
		}
	}
	v.freeze(q, snapshot.Request{Name: "lost", Full: true})
	require.NoError(t, v.write(ino, 0, v.bytes(20*block)))
	was := v.freeze(q, snapshot.Request{Name: "whole", Full: true})
	for range 3 {
		require.ErrorIs(t, q.Next(t.Context()), upload.ErrMissingBlocks)
	}
	require.Empty(t, q.Waiting()[0].Error)
	require.NoError(t, q.Next(t.Context()))
	require.Empty(t, q.Waiting())
	v.requireSnapshot(q, "whole", was)
}
