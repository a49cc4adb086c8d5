package replication_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
	"github.com/remora-storage/remora/internal/replication/members"
)

// delayedTrio is a group in which node 1 is the leader and owner, node 2 is the fastest follower,
// and appends to node 3 are delayed (docs/decisions/0024) until the test releases them. Before
// every sync of a journal or an arena, it captures the disk images that a power failure of all
// three nodes would leave.
type delayedTrio struct {
	*trio
	disks   map[uint64]*faultfs.FS
	slow    uint64 // the node whose disk is slow; 0 for none
	ticking chan struct{}
	ticker  sync.WaitGroup

	mu      sync.Mutex // held while images are captured, so that no disk call starts meanwhile
	rng     *rand.Rand
	watches bool
	holds   bool
	due     []func() // timer callbacks that are being held back
	leaked  int      // frames that node 3 received while its appends were delayed
	acked   []string // names of the files that fsync has acknowledged
	cuts    []cut
}

// cut is one crash point: the files that fsync had acknowledged, and the disk images at that time.
type cut struct {
	what  string
	acked []string
	power map[uint64]*faultfs.FS // each node's disk after a power failure
	stays *faultfs.FS            // the disk of node 2 without a power failure
}

const smallFileSize = 3000

func newDelayedTrio(t *testing.T, slow, seed uint64) *delayedTrio {
	c := newSlowTrio(t, -1)
	g := &delayedTrio{trio: c, disks: map[uint64]*faultfs.FS{}, slow: slow, rng: rand.New(rand.NewPCG(seed, slow))}
	c.after = g.after
	c.tap = func(l sentFrame) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.holds && l.to == 3 {
			g.leaked++
		}
	}
	for id := uint64(1); id <= 3; id++ {
		c.object = append(c.object, members.Member{ID: id, Role: members.Voter})
	}
	for id := uint64(1); id <= 3; id++ {
		g.disks[id] = faultfs.New(rand.New(rand.NewPCG(seed, 10+id)))
		c.emptyOn(g.disks[id], id).start([]uint64{1, 2, 3})
	}
	g.tick()
	require.Eventually(t, func() bool {
		c.nodes[1].group.Lead()
		return c.nodes[1].group.Status().Group.Leads
	}, time.Minute, 20*time.Millisecond)
	c.nodes[1].own(true)
	c.mu.Lock()
	c.cut[[2]uint64{3, 1}] = true // make node 2 the fastest follower
	c.mu.Unlock()
	g.write("first", smallFileSize)
	c.mu.Lock()
	clear(c.cut)
	c.mu.Unlock()
	// Wait until node 3 has acknowledged the whole log.
	require.Eventually(t, func() bool {
		s := c.nodes[1].group.Status().Group
		return s.Leads && s.Peers[3].Match == s.Last && s.Peers[3].Active
	}, time.Minute, time.Millisecond)
	return g
}

// after implements PeersConfig.After. It holds back the timers of delayed appends while g.holds is
// set.
func (g *delayedTrio) after(_ time.Duration, f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.holds {
		g.due = append(g.due, f)
		return
	}
	go f()
}

// tick starts ticking the clocks of all nodes in the background.
func (g *delayedTrio) tick() {
	stop := make(chan struct{})
	g.ticking = stop
	g.ticker.Go(func() {
		for {
			for _, id := range []uint64{1, 2, 3} {
				g.nodes[id].group.Tick()
			}
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
		}
	})
}

func (g *delayedTrio) stopTicks() {
	close(g.ticking)
	g.ticker.Wait()
}

// watch starts capturing a crash point before every sync of a journal or an arena.
func (g *delayedTrio) watch() {
	g.mu.Lock()
	g.watches = true
	g.mu.Unlock()
	for id, fs := range g.disks {
		fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			if op.Kind == faultfs.Sync && g.slow == id {
				time.Sleep(2 * time.Millisecond) // let the other nodes finish their syncs first
			}
			// Block all disk calls during a capture, so that no node acknowledges data that the
			// image lacks.
			g.mu.Lock()
			defer g.mu.Unlock()
			if op.Kind == faultfs.Sync && (strings.Contains(op.Path, "/journal/") || op.Base() == "arena") {
				g.capture(fmt.Sprintf("before a sync of %s of %d", op.Base(), id))
			}
			return nil
		}})
	}
}

// capture records a crash point with images of all disks. The caller holds g.mu.
func (g *delayedTrio) capture(what string) {
	if !g.watches {
		return
	}
	c := cut{what: fmt.Sprintf("%d acknowledged, %s", len(g.acked), what), acked: slices.Clone(g.acked), power: map[uint64]*faultfs.FS{}}
	for id := uint64(1); id <= 3; id++ {
		kind := faultfs.LoseAll + faultfs.Cut(g.rng.IntN(int(faultfs.Cuts-faultfs.LoseAll)))
		c.power[id] = g.disks[id].Image(g.rng, kind, nil)
	}
	c.stays = g.disks[2].Image(g.rng, faultfs.Killed, nil)
	g.cuts = append(g.cuts, c)
}

// write writes and syncs a file, and records it as acknowledged.
func (g *delayedTrio) write(name string, size int) {
	g.nodes[1].file(name, size)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.acked = append(g.acked, name)
	g.capture("after " + name)
}

func sizeOf(name string) int {
	if strings.HasPrefix(name, "large") {
		return 300_000 // large enough to be placed directly in the arena
	}
	return smallFileSize
}

// run writes files while the appends to node 3 are delayed, then releases the appends, and returns
// the captured crash points.
func (g *delayedTrio) run() []cut {
	g.stopTicks() // a tick would also release the delayed appends
	g.mu.Lock()
	g.holds = true
	g.mu.Unlock()
	g.watch()
	for i := range 5 {
		g.write(fmt.Sprintf("held-%d", i), smallFileSize)
	}
	g.write("large-held", 300_000)
	g.mu.Lock()
	g.holds = false
	due := g.due
	g.mu.Unlock()
	require.NotEmpty(g.t, due)
	for _, f := range due {
		f()
	}
	g.tick()
	g.agree()
	g.stopTicks()
	g.mu.Lock()
	g.watches = false
	g.mu.Unlock()
	for _, fs := range g.disks {
		fs.Watch(nil)
	}
	return g.cuts
}

// restartAndCheck starts nodes from the given disk images, and checks that all acknowledged files
// are intact.
func (c *cut) restartAndCheck(t *testing.T, of *delayedTrio, disks map[uint64]*faultfs.FS, owner uint64) {
	n := newSlowTrio(t, 5*time.Millisecond)
	n.key, n.epoch, n.object = of.key, of.epoch, of.members()
	rng := rand.New(rand.NewPCG(1, 2))
	for _, id := range slices.Sorted(maps.Keys(disks)) {
		require.NoError(t, checktest.Intact(disks[id], "disk-0", of.key))
		// Copy the image, because other variants of the test use it too.
		n.nodes[id] = &node{trio: n, id: id, fs: disks[id].Image(rng, faultfs.Killed, nil)}
	}
	for _, id := range slices.Sorted(maps.Keys(disks)) {
		n.nodes[id].start(nil)
	}
	o := n.nodes[owner]
	o.own(false)
	for _, name := range c.acked {
		o.check(name, sizeOf(name))
	}
	o.file("after", smallFileSize)
	n.agree()
}

// TestPowerCutWhileAppendsAreHeld cuts the power at random points while the appends to the slower
// follower are delayed. All data that the leader and the fastest follower acknowledged must
// survive. The variants are: all nodes restart, the fastest follower without a power failure; the
// fastest follower's disk is lost; and the leader's disk is lost. With -points=25000, the test
// tries every combination.
func TestPowerCutWhileAppendsAreHeld(t *testing.T) {
	seed := max(*seed, 1)
	t.Logf("-seed=%d", seed)
	for slow, name := range []string{"all disks are fast", "the leader's disk is slow", "the first follower's disk is slow"} {
		t.Run(name, func(t *testing.T) {
			g := newDelayedTrio(t, uint64(slow), seed)
			cuts := g.run()
			rng := rand.New(rand.NewPCG(seed, 3))
			type trial struct{ cut, variant int }
			var trials []trial
			for i := range cuts {
				for v := range 3 {
					trials = append(trials, trial{i, v})
				}
			}
			rng.Shuffle(len(trials), func(i, k int) { trials[i], trials[k] = trials[k], trials[i] })
			tried := min(len(trials), max(1, *points/125))
			for _, tr := range trials[:tried] {
				c := &cuts[tr.cut]
				switch tr.variant {
				case 0:
					t.Run(fmt.Sprintf("all nodes restart, %d: %s", tr.cut, c.what), func(t *testing.T) {
						c.restartAndCheck(t, g, map[uint64]*faultfs.FS{1: c.power[1], 2: c.stays, 3: c.power[3]}, 2)
					})
				case 1:
					t.Run(fmt.Sprintf("the first follower is lost, %d: %s", tr.cut, c.what), func(t *testing.T) {
						c.restartAndCheck(t, g, map[uint64]*faultfs.FS{1: c.power[1], 3: c.power[3]}, 3)
					})
				case 2:
					t.Run(fmt.Sprintf("the leader is lost, %d: %s", tr.cut, c.what), func(t *testing.T) {
						c.restartAndCheck(t, g, map[uint64]*faultfs.FS{2: c.power[2], 3: c.power[3]}, 3)
					})
				}
			}
			t.Logf("%d crash points, %d of %d trials", len(cuts), tried, len(trials))
			require.Zero(t, g.leaked, "the test needs node 3 to receive nothing while its appends are delayed")
		})
	}
}

// holdTimers stops the clocks, and holds back all further timers for fireTimer.
func (g *delayedTrio) holdTimers() {
	g.stopTicks()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.holds = true
}

// fireTimer waits for the leader's next timer and runs it. It reports whether node 3 has been sent
// anything since holdTimers.
func (g *delayedTrio) fireTimer() (sent bool) {
	var timer func()
	require.Eventually(g.t, func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.due) > 0 {
			timer, g.due = g.due[0], g.due[1:]
		}
		return timer != nil
	}, time.Minute, time.Millisecond)
	timer()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leaked > 0
}

// TestAppendsStayDelayedWhileTheQuorumKeepsUp checks that the slower follower gets one batch per ten
// checks, and not one per check, while the other follower acknowledges everything.
func TestAppendsStayDelayedWhileTheQuorumKeepsUp(t *testing.T) {
	g := newDelayedTrio(t, 0, 1)
	g.holdTimers()
	g.write("held", smallFileSize)
	checks := 1
	for ; !g.fireTimer(); checks++ {
		require.Less(t, checks, 10, "the slower follower must not fall further behind")
	}
	require.Equal(t, 10, checks)
}

// TestDelayedAppendsReplaceAStalledFollower checks that a commit waits for at most two checks when
// the fastest follower stops responding.
func TestDelayedAppendsReplaceAStalledFollower(t *testing.T) {
	g := newDelayedTrio(t, 0, 1)
	g.holdTimers()
	g.write("held", smallFileSize)
	require.False(t, g.fireTimer())

	g.trio.mu.Lock()
	g.cut[[2]uint64{2, 1}] = true
	g.trio.mu.Unlock()
	leader := g.nodes[1].group
	before := leader.Status().Group.Last
	var writer sync.WaitGroup
	writer.Go(func() { g.write("stalled", smallFileSize) })
	require.Eventually(t, func() bool { return leader.Status().Group.Last > before }, time.Minute, time.Millisecond)
	if !g.fireTimer() { // this check was scheduled before the write
		require.True(t, g.fireTimer())
	}
	g.tick()
	defer g.stopTicks()
	writer.Wait()
}
