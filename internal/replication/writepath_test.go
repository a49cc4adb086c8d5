package replication_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/members"
)

// watched is a group of three whose disk operations are counted, and whose journal syncs can be
// blocked.
type watched struct {
	*trio
	syncs   map[uint64]*atomic.Int64 // number of journal syncs
	journal map[uint64]*atomic.Int64 // bytes written to the journal
	arena   map[uint64]*atomic.Int64
	gates   map[uint64]*gate
}

// gate blocks the syncs of a journal while it is shut.
type gate struct {
	mu      sync.Mutex
	open    chan struct{} // non-nil while the gate is shut; closed to open it
	waiting int
}

func (g *gate) pass() {
	g.mu.Lock()
	open := g.open
	g.waiting++
	g.mu.Unlock()
	if open != nil {
		<-open
	}
	g.mu.Lock()
	g.waiting--
	g.mu.Unlock()
}

func (g *gate) shut() { g.mu.Lock(); g.open = make(chan struct{}); g.mu.Unlock() }

func (g *gate) release() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open != nil {
		close(g.open)
		g.open = nil
	}
}

// holds returns the number of syncs that are blocked at the gate.
func (g *gate) holds() int { g.mu.Lock(); defer g.mu.Unlock(); return g.waiting }

func newWatched(t *testing.T) *watched {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	w := &watched{trio: newSlowTrio(t, 20*time.Millisecond), syncs: map[uint64]*atomic.Int64{}, journal: map[uint64]*atomic.Int64{}, arena: map[uint64]*atomic.Int64{}, gates: map[uint64]*gate{}}
	founders := []uint64{1, 2, 3}
	for _, id := range founders {
		w.object = append(w.object, members.Member{ID: id, Role: members.Voter})
	}
	for _, id := range founders {
		w.on(id, rand.New(rand.NewPCG(seed, id))).start(founders)
	}
	t.Cleanup(func() { // runs before the nodes are stopped
		for _, g := range w.gates {
			g.release()
		}
	})
	return w
}

// on creates an empty node with an instrumented disk.
func (w *watched) on(id uint64, rng *rand.Rand) *node {
	w.syncs[id], w.journal[id], w.arena[id], w.gates[id] = &atomic.Int64{}, &atomic.Int64{}, &atomic.Int64{}, &gate{}
	syncs, journal, arena, gate := w.syncs[id], w.journal[id], w.arena[id], w.gates[id]
	fs := faultfs.New(rng)
	fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		inJournal := strings.Contains(op.Path, "/journal/")
		switch {
		case op.Kind == faultfs.Sync && inJournal:
			syncs.Add(1)
			gate.pass()
		case op.Kind == faultfs.Write && inJournal:
			journal.Add(int64(op.Len))
		case op.Kind == faultfs.Write && op.Base() == "arena":
			arena.Add(int64(op.Len))
		}
		return nil
	}})
	return w.emptyOn(fs, id)
}

// leads makes node 1 the leader and returns it.
func (w *watched) leads() *node {
	n := w.nodes[1]
	require.Eventually(w.t, func() bool { n.group.Lead(); return n.group.Status().Group.Leads }, time.Minute, 20*time.Millisecond)
	return n
}

// TestLeaderSendsDuringItsSync checks that the followers receive and store a record while the
// leader's own sync is still in progress.
func TestLeaderSendsDuringItsSync(t *testing.T) {
	w := newWatched(t)
	n := w.leads()
	n.own(true)
	n.file("first", 3000)
	w.gates[1].shut()
	done := make(chan error, 1)
	n.unsynced("second", 3000)
	go func() { done <- n.fs1.Sync(t.Context(), &cachefs.Caller{}) }()
	require.Eventually(t, func() bool { return w.gates[1].holds() > 0 },
		time.Minute, time.Millisecond, "the leader's sync did not begin")
	last := n.group.Status().Group.Last
	for _, id := range []uint64{2, 3} {
		require.Eventually(t, func() bool { return w.nodes[id].group.Status().Group.Last >= last }, time.Minute, time.Millisecond, "node %d", id)
	}
	require.Positive(t, w.gates[1].holds(), "the leader's sync must still be in progress")
	w.gates[1].release()
	require.NoError(t, <-done)
	w.agree()
}

// TestOneSyncForAllGroups checks that all records that arrive during a sync share the next sync,
// regardless of their group.
func TestOneSyncForAllGroups(t *testing.T) {
	w := newWatched(t)
	n := w.leads()
	n.own(true)
	n.file("first", 3000)
	const groups = 10
	all := []*node{n}
	for id := range groups {
		all = append(all, w.beside(n, diskdir.ID(70+id)))
	}

	// Block one sync, and meanwhile write and fsync in every group.
	w.gates[1].shut()
	done := make(chan error, len(all)+1)
	n.unsynced("before", 3000)
	go func() { done <- n.fs1.Sync(t.Context(), &cachefs.Caller{}) }()
	require.Eventually(t, func() bool { return w.gates[1].holds() > 0 }, time.Minute, time.Millisecond)
	for _, at := range all {
		at.unsynced("shared", 1000)
		go func() { done <- at.fs1.Sync(t.Context(), &cachefs.Caller{}) }()
	}
	before := w.syncs[1].Load()
	w.gates[1].release()
	for range len(all) + 1 {
		require.NoError(t, <-done)
	}
	t.Logf("%d syncs", w.syncs[1].Load()-before)
	require.Less(t, w.syncs[1].Load()-before, int64(groups/2), "syncs for %d groups that waited", len(all))
}

// beside opens a single-member group for another volume on a node's disk.
func (w *watched) beside(n *node, id diskdir.ID) *node {
	t := w.t
	other := &node{trio: w.trio, id: n.id, fs: n.fs, disk: n.disk, keys: n.keys}
	r, err := n.dir.CreateReplica(diskdir.ReplicaInfo{Replica: id, Group: id, VolumeUID: id.String(), Volume: id.String()})
	require.NoError(t, err)
	other.group, err = n.disk.OpenGroup(replication.GroupConfig{Replica: r, Keys: n.keys, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, other.group.Close(context.Background())) })
	other.own(true)
	return other
}

// TestWholeChunksAreWrittenOnce checks that whole chunks are written once to each replica's arena,
// bypassing its journal.
func TestWholeChunksAreWrittenOnce(t *testing.T) {
	w := newWatched(t)
	n := w.leads()
	n.own(true)
	n.file("first", 3000)
	journal, arena := map[uint64]int64{}, map[uint64]int64{}
	for id := range w.nodes {
		journal[id], arena[id] = w.journal[id].Load(), w.arena[id].Load()
	}
	const size = 16 << 20
	n.file("large", size)
	w.agree()
	for id := range w.nodes {
		require.Less(t, w.journal[id].Load()-journal[id], int64(size/4), "node %d", id)
		require.GreaterOrEqual(t, w.arena[id].Load()-arena[id], int64(size), "node %d", id)
		require.Less(t, w.arena[id].Load()-arena[id], int64(size*5/4), "node %d", id)
	}
}

// TestChangesWaitWithoutAMajority checks that an owner without a quorum acknowledges writes only up
// to its limit, and that blocked writes complete when the quorum returns.
func TestChangesWaitWithoutAMajority(t *testing.T) {
	w := newWatched(t)
	n := w.leads()
	n.own(true)
	n.file("file", 3000)
	a, err := n.fs1.Lookup(meta.Root, "file")
	require.NoError(t, err)
	w.mu.Lock()
	for _, id := range []uint64{2, 3} {
		w.cut[[2]uint64{1, id}], w.cut[[2]uint64{id, 1}] = true, true
	}
	w.mu.Unlock()
	var answered atomic.Int64
	heal := func() {
		w.mu.Lock()
		clear(w.cut)
		w.mu.Unlock()
	}
	stop := make(chan struct{})
	end := sync.OnceFunc(func() { close(stop) })
	var writer sync.WaitGroup
	t.Cleanup(func() { heal(); end(); writer.Wait() })
	var failed error
	writer.Go(func() {
		failed = func() error {
			for b := make([]byte, 64<<10); ; {
				select {
				case <-stop:
					return nil
				default:
				}
				if err := n.fs1.Admit(); err != nil {
					return err
				}
				if _, err := n.fs1.Write(&cachefs.Caller{}, a.Ino, uint64(answered.Load()%(64<<20)), b, false); err != nil {
					return err
				}
				answered.Add(int64(len(b)))
			}
		}()
	})
	quiet, seen := time.Now(), int64(-1)
	require.Eventually(t, func() bool { // wait until the writer has been blocked for 2 s
		if now := answered.Load(); now != seen {
			quiet, seen = time.Now(), now
		}
		return time.Since(quiet) > 2*time.Second
	}, time.Minute, 10*time.Millisecond)
	require.LessOrEqual(t, seen, int64(17<<20), "the limit is 16 MiB plus one write")
	_, err = n.fs1.Lookup(meta.Root, "file")
	require.NoError(t, err, "reads must work without a quorum")
	heal()
	require.Eventually(t, func() bool { return answered.Load() > seen+(1<<20) }, time.Minute, 10*time.Millisecond)
	end()
	writer.Wait()
	require.NoError(t, failed)
	require.NoError(t, n.fs1.Sync(t.Context(), &cachefs.Caller{}))
	w.agree()
}

// TestRebuildIsRateLimited checks that the background rebuild does not exceed its configured rate.
func TestRebuildIsRateLimited(t *testing.T) {
	w := newWatched(t)
	w.fillRate = 1 << 20
	n := w.leads()
	n.own(true)
	const size = 8 << 20
	n.file("large", size)
	w.agree()
	began := time.Now()
	w.mu.Lock()
	w.object = append(w.object, members.Member{ID: 4, Role: members.Learner})
	w.mu.Unlock()
	n4 := w.on(4, rand.New(rand.NewPCG(4, 4)))
	n4.start(nil)
	require.Eventually(t, func() bool { return n4.group.FillStatus().FilledBytes >= 4<<20 }, time.Minute, time.Millisecond)
	st := n4.group.FillStatus()
	took := time.Since(began)
	// A batch is requested before its delay is applied, so allow slightly more than the rate. A
	// busy machine only makes the rebuild slower.
	require.LessOrEqual(t, float64(st.FilledBytes), took.Seconds()*float64(w.fillRate)+float64(2<<20), "after %v", took)
	require.False(t, n4.group.Filled(), "after %v", took)
}
