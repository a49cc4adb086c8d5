package cold_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

var (
	seeds     = flag.Uint64("seeds", 2, "number of simulations to run")
	firstSeed = flag.Uint64("seed", 1, "seed of the first simulation")
)

// TestSimulation runs a volume against a faulty bucket, with snapshots, eviction on the owner and
// on a lagging follower, deletion of every unprotected snapshot, clock skew, crashes and power
// failures. It then does the same with a volume restored from the first, lazily or not. No read may
// return wrong data, no read may fail while the bucket is healthy, and all garbage must be
// collected in the end.
func TestSimulation(t *testing.T) {
	var seen tally
	for seed := *firstSeed; seed < *firstSeed+longtest.Seeds(*seeds) && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { simulate(newWorld(t, seed), &seen) })
	}
	t.Logf("%+v", seen)
}

type tally struct{ Snapshots, Evictions, Fetches, FailedFetches, Cuts, Lazy int64 }

type sim struct {
	*volume
	seen     *tally
	follower *follower
	volumes  []*volume // all volumes that have snapshots
}

func simulate(w *world, seen *tally) {
	t, ctx := w.t, w.t.Context()
	v := w.newVolume("source", w.rng.IntN(4) > 0)
	v.log, v.packs = map[record.Index]store.Entry{}, 8<<w.rng.IntN(4)
	v.inline = 1500 // manifests are paged above about five packs
	s := &sim{volume: v.start(), seen: seen, follower: &follower{of: v, fs: w.newDisk()}, volumes: []*volume{v}}
	s.follower.start()
	defer func(f *follower) { require.NoError(t, f.store.Close()) }(s.follower)
	for range 5 {
		v.create(block + w.rng.IntN(8*block))
	}
	s.live(50)
	n := v.snapshot()
	s.recall()
	v.stop()

	clone, lazy := w.newVolume("clone", v.key != nil), w.rng.IntN(4) > 0
	clone.files, clone.packs, clone.inline = maps.Clone(v.files), v.packs, v.inline
	s.fail()
	var done atomic.Bool
	if fs := w.cutDuring(clone.fs, func() { done.Store(clone.restoreFrom(ctx, v, n, lazy) == nil) }); !done.Load() {
		clone.fs = fs
		w.Fail(faulty.Faults{})
		require.NoError(t, clone.restoreFrom(ctx, v, n, lazy))
	}
	if lazy {
		seen.Lazy++
	}
	clone.fs = w.cutDuring(clone.fs, func() {})
	s.volume, s.follower, s.volumes = clone.start(), nil, []*volume{v, clone}
	s.live(25)
	s.recall()
	s.requireCollected()
}

func (s *sim) fail() {
	s.Fail(faulty.Faults{Seed: s.rng.Uint64(), Passing: .05, Final: .01, Lost: .05, Late: .03, Content: .02,
		Stall: time.Microsecond})
}

func (s *sim) live(steps int) {
	s.limit.Store(int64(4+s.rng.IntN(12)) * block)
	s.fail()
	for range steps {
		switch n := s.rng.IntN(20); {
		case n < 6:
			s.change()
		case n < 13:
			s.tiering(s.t.Context())
		case n < 14:
			s.crash()
		case n < 16:
			s.skew.Add(int64(time.Duration(s.rng.IntN(81)-20) * time.Minute))
			s.deleteAll()
		case s.follower != nil:
			s.follow()
		}
	}
	s.Fail(faulty.Faults{})
	s.Settle()
	s.deleteAll()
	if verdicts, err := restore.Verify(s.t.Context(), s.client(), 0); err == nil {
		for _, v := range verdicts {
			require.Empty(s.t, v.Damage)
		}
	}
	if s.follower != nil {
		s.follower.powerCut()
		s.follower.readAll()
	}
	s.crash()
	s.readAll()
}

// change modifies a random file. The change may fail only if it must fetch the rest of a partially
// written block.
func (s *sim) change() {
	ino := s.inodes()[s.rng.IntN(len(s.files))]
	at, n := s.rng.IntN(8)*block, (1+s.rng.IntN(5))*block
	switch size := len(s.files[ino]); s.rng.IntN(6) {
	case 0:
		_ = s.write(ino, s.rng.IntN(size+1), s.bytes(1+s.rng.IntN(n)))
	case 1:
		const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		if s.vol.Fallocate(&cachefs.Caller{}, ino, punch, uint64(at), uint64(n)) == nil {
			s.resize(ino, size)
			clear(s.files[ino][min(at, size):min(at+n, size)])
		}
	case 2:
		_, err := s.vol.SetAttr(&cachefs.Caller{}, ino, cachefs.SetAttr{Size: new(uint64(at))})
		require.NoError(s.t, err)
		s.resize(ino, at)
	default:
		require.NoError(s.t, s.write(ino, at, s.bytes(n)))
	}
}

// tiering runs a random operation that needs the bucket and may fail.
func (s *sim) tiering(ctx context.Context) {
	s.settle()
	switch n := s.rng.IntN(10); {
	case n < 3:
		if _, err := s.upload(ctx, n > 0, s.rng.IntN(3) == 0); err != nil {
			return
		}
		s.seen.Snapshots++
		fallthrough
	case n < 6:
		if res, _ := s.tier.Round(ctx); res.Evicted > 0 {
			s.seen.Evictions++
		}
	case n < 7:
		_ = s.tier.Fill(ctx)
	default:
		_ = s.read(s.inodes()[s.rng.IntN(len(s.files))], s.rng.IntN(4*block), 1+s.rng.IntN(8*block))
	}
}

func (s *sim) crash() {
	s.settle()
	fs := s.cutDuring(s.fs, func() { s.tiering(s.t.Context()) })
	st := s.tier.Status()
	s.seen.Fetches += st.Fetches
	s.seen.FailedFetches += st.Failures
	s.seen.Cuts++
	s.stop()
	require.NoError(s.t, checktest.Intact(fs, s.path, s.key))
	s.fs = fs
	s.start()
}

func (s *sim) follow() {
	f := s.follower
	if s.settle(); s.rng.IntN(2) == 0 {
		f.apply(s.group.Store().Position().Index)
	}
	if _, _ = f.tier.Round(s.t.Context()); s.rng.IntN(6) == 0 {
		f.powerCut()
	}
}

// deleteAll deletes all unpinned snapshots and their objects.
func (s *sim) deleteAll() {
	for _, v := range s.volumes {
		client := v.client()
		if c, err := client.Catalogue(s.t.Context()); err == nil {
			for _, entry := range c.Snapshots {
				_ = client.Delete(s.t.Context(), entry.Number, true)
			}
		}
		_, _ = client.Sweep(s.t.Context(), catalogue.SweepOptions{Now: true})
	}
}

// recall removes the limit and checks that all data returns to the disk, which releases the pins.
func (s *sim) recall() {
	t, ctx := s.t, s.t.Context()
	s.round()
	s.limit.Store(0)
	for range 2 { // first the absent blocks, then the evicted ones
		require.NoError(t, s.tier.Fill(ctx))
	}
	s.round()
	p, err := s.group.Store().Filler.Progress(ctx)
	require.NoError(t, err)
	require.Equal(t, p.Bytes, s.tier.Status().Resident)
	if s.follower != nil {
		_, err := s.follower.tier.Round(ctx)
		require.NoError(t, err)
	}
}

func (s *sim) requireCollected() {
	for range 2 {
		s.skew.Add(int64(2 * catalogue.Grace))
		s.deleteAll()
	}
	for _, key := range s.Keys() {
		_, ofVolume := pack.VolumeOf(key)
		require.True(s.t, !ofVolume || strings.HasSuffix(key, "/catalogue"), "%s was not garbage collected", key)
	}
	s.crash()
	s.readAll()
}
