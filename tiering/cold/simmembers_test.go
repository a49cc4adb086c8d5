package cold_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// TestMembershipSimulation runs a volume whose replicas join, are rebuilt from seals, lag, lose
// power and are removed, against a faulty bucket. No replica knows the current members, and removed
// replicas keep running for a while. After every step, each member must have pinned a snapshot with
// all of its evicted blocks.
func TestMembershipSimulation(t *testing.T) {
	var seen memberTally
	for seed := *firstSeed; seed < *firstSeed+longtest.Seeds(*seeds) && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			require.NoError(t, simulateMembers(newWorld(t, seed), &seen, false))
		})
	}
	t.Logf("%+v", seen)
}

// TestMembershipSimulationFindsStaleList plants a bug: each replica passes its stale list as
// Config.Members, and so drops the pins of replicas that have joined since.
func TestMembershipSimulationFindsStaleList(t *testing.T) {
	var err error
	for seed := uint64(1); seed <= 100 && err == nil; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			err = simulateMembers(newWorld(t, seed), &memberTally{}, true)
		})
	}
	require.ErrorIs(t, err, errUnprotected)
	t.Log(err)
}

var errUnprotected = errors.New("evicted blocks are not in a snapshot that the replica has pinned")

type memberTally struct{ Joins, Returns, Removals, Drops, Cuts, SkippedBlocks, CheckedBlocks int64 }

// memberSim adds a changing set of followers to a sim.
type memberSim struct {
	*sim
	count     *memberTally
	followers []*follower         // the members besides the owner
	removed   []*follower         // former members that are still running
	garbage   []string            // former members whose pins the controller drops
	views     map[string][]string // the member list that each replica last received
	snapshots map[pack.Number]*restore.Snapshot
}

// simulateMembers returns errUnprotected as soon as the invariant is violated.
func simulateMembers(w *world, count *memberTally, trustViews bool) error {
	v := w.newVolume("source", w.rng.IntN(4) > 0)
	s := &memberSim{sim: &sim{volume: v, seen: &tally{}, volumes: []*volume{v}}, count: count,
		views: map[string][]string{"owner": {"owner"}}, snapshots: map[pack.Number]*restore.Snapshot{}}
	v.log, v.packs, v.members = map[record.Index]store.Entry{}, 8<<w.rng.IntN(3), nil
	if trustViews {
		v.members = func(replica string) []string { return s.views[replica] }
	}
	v.start()
	defer func() {
		for _, f := range slices.Concat(s.followers, s.removed) {
			require.NoError(w.t, f.store.Close())
		}
	}()
	for range 5 {
		v.create(block + w.rng.IntN(8*block))
	}
	v.limit.Store(int64(2+w.rng.IntN(8)) * block)
	v.snapshot()
	v.round()
	s.join()
	for range 70 {
		s.fail()
		s.step()
		if err := s.check(); err != nil {
			return err
		}
	}
	return s.finish()
}

func (s *memberSim) step() {
	f := s.followers[s.rng.IntN(len(s.followers))]
	switch n := s.rng.IntN(40); {
	case n < 6:
		s.change()
	case n < 13:
		s.tiering(s.t.Context())
	case n < 14:
		s.crash() // the next owner has a new incarnation
	case n < 17:
		s.deleteAll()
	case n < 28:
		s.work(f)
	case n < 31:
		s.cut(f)
	case n < 33 && len(s.followers) < 3:
		s.join()
	case n < 34:
		s.rejoin(f)
	case n < 35 && len(s.followers) > 1:
		s.remove(f)
	case n < 37 && len(s.removed) > 0:
		s.work(s.removed[s.rng.IntN(len(s.removed))])
	case n < 39:
		if len(s.garbage) > 0 && s.client().DropReplicaPins(s.t.Context(), s.garbage) == nil {
			s.count.Drops++
		}
	default:
		ids := s.memberIDs()
		s.views[ids[s.rng.IntN(len(ids))]] = ids
	}
}

func (s *memberSim) memberIDs() []string {
	ids := []string{"owner"}
	for _, f := range s.followers {
		ids = append(ids, f.id)
	}
	return ids
}

func (s *memberSim) join() {
	s.count.Joins++
	f := &follower{of: s.volume, id: fmt.Sprint("replica-", s.count.Joins), fs: s.newDisk()}
	s.followers = append(s.followers, f)
	s.views[f.id] = s.memberIDs()
	f.install()
}

// rejoin replaces the state of a follower that has fallen behind.
func (s *memberSim) rejoin(f *follower) {
	s.count.Returns++
	f.apply(f.most)
	require.NoError(s.t, errors.Join(f.Checkpoint(s.t.Context()), f.store.Close()))
	f.install()
}

func (s *memberSim) remove(f *follower) {
	s.count.Removals++
	s.followers = slices.DeleteFunc(s.followers, func(other *follower) bool { return other == f })
	s.removed, s.garbage = append(s.removed, f), append(s.garbage, f.id)
}

// work lets a follower apply part of the log, and then rebuild, read or evict.
func (s *memberSim) work(f *follower) {
	ctx := s.t.Context()
	if s.settle(); s.rng.IntN(2) == 0 {
		from, to := f.store.Position().Index, s.group.Store().Position().Index
		f.apply(min(to, from+record.Index(s.rng.IntN(2*int(to-from)+1))))
	}
	wants, _, err := f.store.Filler.Missing(ctx, nil, 1+s.rng.IntN(4))
	require.NoError(s.t, err)
	switch n := s.rng.IntN(8); {
	case n < 4 && len(wants) > 0:
		s.skipCold(f, wants)
	case n < 5 && len(wants) > 0:
		s.copyFromOwner(f, wants[0])
	case n == 5:
		_, _ = f.tier.Fetch(ctx, s.inodes()[s.rng.IntN(len(s.files))], 0, uint32(s.rng.IntN(8)), 4)
	default:
		_, _ = f.tier.Round(ctx)
	}
}

// skipCold offers a follower the seals of the blocks that another member has evicted.
func (s *memberSim) skipCold(f *follower, wants []store.Want) {
	peer := s.followers[s.rng.IntN(len(s.followers))].store
	if peer == f.store || s.rng.IntN(2) == 0 {
		peer = s.group.Store()
	}
	lists, err := peer.Evictor.ExportEvicted(wants)
	require.NoError(s.t, err)
	before := f.store.Counts().EvictedBytes
	_ = f.tier.EvictAbsent(s.t.Context(), lists)
	s.count.SkippedBlocks += (f.store.Counts().EvictedBytes - before) / block
}

func (s *memberSim) copyFromOwner(f *follower, w store.Want) {
	_, _ = s.tier.Fetch(s.t.Context(), w.Ino, w.Chunk, 0, record.ChunkBlocks)
	if c, err := s.group.Store().Exporter.Export(w); !errors.Is(err, store.ErrGone) {
		require.NoError(s.t, err)
		_, err = f.store.Filler.Fill(c)
		require.NoError(s.t, err)
	}
}

// cut crashes a follower while it works.
func (s *memberSim) cut(f *follower) {
	s.count.Cuts++
	at := f.at // a later checkpoint may not be part of the image
	fs := s.cutDuring(f.fs, func() { s.work(f) })
	require.NoError(s.t, f.store.Close())
	f.fs, f.at = fs, at
	f.start()
}

// finish completes all rebuilds, stops the removed replicas, and checks that each member can read
// all its blocks after everything unprotected is deleted, and that only members have pins.
func (s *memberSim) finish() error {
	t, ctx := s.t, s.t.Context()
	s.Fail(faulty.Faults{})
	s.Settle()
	s.settle()
	for _, f := range s.followers {
		f.apply(s.group.Store().Position().Index)
		wants, _, err := f.store.Filler.Missing(ctx, nil, 1<<20)
		require.NoError(t, err)
		s.skipCold(f, wants)
		for _, w := range wants {
			s.copyFromOwner(f, w)
		}
		require.NoError(t, f.Checkpoint(ctx))
	}
	require.NoError(t, s.client().DropReplicaPins(ctx, s.garbage))
	s.deleteAll()
	if err := s.check(); err != nil {
		return err
	}
	want, err := s.group.Store().Digest(ctx)
	require.NoError(t, err)
	for _, f := range s.followers {
		f.powerCut()
		f.readAll()
		_, err := f.store.Filler.Progress(ctx)
		require.NoError(t, err)
		got, err := f.store.Digest(ctx)
		require.NoError(t, err)
		require.Equal(t, want.Sum, got.Sum, f.id)
	}
	s.readAll()
	c, err := s.client().Catalogue(ctx)
	require.NoError(t, err)
	for _, id := range s.garbage {
		require.Zero(t, c.PinnedBy(id), id)
	}
	return nil
}
