package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/members"
)

// simNode is a node of a simulated group: a disk and at most one running process.
type simNode struct {
	s         *sim
	id        uint64
	fs        *faultfs.FS
	founder   bool
	witness   bool
	gone      bool     // permanently lost, with its disk
	filled    bool     // the Volume object has listed the replica as filled at some time
	rotten    bool     // the node has bit rot that is not repaired yet
	life      *simLife // nil if no process is running; changed only with s.mu held
	lives     int
	away      bool     // temporarily down; its disk is preserved
	forgotten bool     // messages from this node are dropped
	part      *simPart // the node's replica of the simulated group
	beside    *simPart // the replica of the neighbor group; nil if there is none
	clock     float64  // relative speed of the node's clock
	slow      atomic.Int64
	frozen    atomic.Int64 // time until which the node is frozen, in Unix nanoseconds
	pinned    atomic.Bool  // the replica has pinned the origin
	damaged   atomic.Bool  // the metadata is corrupt and has not been replaced yet

	linkRate   atomic.Int64  // bytes per second that each link delivers to the node; 0 means unlimited
	applyPause time.Duration // additional delay before each batch is applied
	cost       atomic.Pointer[simCost]
}

// simPart is the state of a node's replica that outlives its processes.
type simPart struct {
	oracle    *simOracle // the oracle of the replica's group
	replica   diskdir.ID
	committed record.Index // highest commit index that any of the replica's processes saw
	vote      simVote      // the last vote that any of the replica's processes granted
	owner     *simOwner    // neighbor group only: the latest owner
	epoch     uint64       // neighbor group only: the latest owner's epoch
}

// simLife is a replica during the lifetime of one process.
type simLife struct {
	*simProcess
	rested int // number of ticks while quiesced
	part   *simPart
	group  *Group
	keys   *seal.Keys
	beside *simLife // the neighbor group's replica in this process; nil if not opened

	opened             atomic.Bool
	filling            atomic.Bool
	scrubbing, healed  atomic.Bool
	applyDue, catchDue atomic.Bool
	owned              bool // this process has or had the owner
	alone              bool // opened without a peer configuration
	wasAlone           bool // result of Log.Alone at the last check
	shut               bool // closed while the process keeps running
}

// simProcess is one process on a node.
type simProcess struct {
	n    *simNode
	s    *sim
	fs   *faultfs.FS
	disk *Disk
	done chan struct{} // closed when the process dies
	wg   sync.WaitGroup
	dead atomic.Bool

	ended, closing       atomic.Bool
	committing, applying atomic.Bool
	commitDue            bool
	countReads           atomic.Bool  // arena reads come from catching up, not from recovery or the oracle
	err                  error        // error from opening or closing
	syncing              atomic.Int32 // number of slow syncs in progress

	mu       sync.Mutex // guards the state of the disk hooks below
	rng      *mrand.Rand
	ops      int
	crashAt  int // number of the disk call at which to crash; 0 for none
	crashCut faultfs.Cut
	after    bool // crash after that disk call instead of before it
	failIn   int  // number of syncs until one fails; 0 for none
	injected bool
	image    *faultfs.FS // the disk as the crash left it
}

var errSimDeath = errors.New("the process is dead")

const simSegment = 128 << 10

// setup creates the nodes and their replicas, and schedules the first events.
func (s *sim) setup() {
	for id := uint64(1); id <= uint64(s.plan.nodes); id++ {
		n := s.addNode(id)
		n.founder, n.witness = true, s.plan.witness && id == uint64(s.plan.nodes)
		s.object.members = append(s.object.members, members.Member{ID: id, Role: members.Voter, Witness: n.witness})
	}
	s.object.copies, s.object.several = s.plan.nodes, s.plan.nodes > 1
	for _, n := range s.nodes {
		s.startNode(n)
		s.ticks(n)
		s.fillSoon(n)
	}
	s.after(s.plan.duration, s.afterFaults)
	s.after(50*time.Millisecond, s.owners)
	s.after(s.plan.faultEvery, s.faultSoon)
	s.after(time.Second, s.verifySoon)
	if s.plan.replaceNode {
		s.after(time.Second, s.membersSoon)
	}
	if s.plan.disks > 0 {
		s.disks()
	}
	if s.plan.slow {
		s.slowSoon(mrand.New(mrand.NewPCG(s.seed, 2)))
	}
}

func (s *sim) addNode(id uint64) *simNode {
	n := &simNode{s: s, id: id, clock: 0.8 + 0.4*s.rng.Float64(), fs: faultfs.New(mrand.New(mrand.NewPCG(s.seed, id<<8)))}
	n.cost.Store(&simCost{})
	random := &simReader{r: mrand.New(mrand.NewPCG(s.seed, id<<8|1))}
	dir, err := diskdir.Open(n.fs, "disk-0", "tenant", simSegment, random)
	require.NoError(s.t, err)
	r, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: diskdir.ID(id), Group: 9, VolumeUID: "uid", Volume: "v"})
	require.NoError(s.t, err)
	if id == 1 && s.plan.downloadEvery > 0 {
		s.restoreInto(n, r)
	}
	require.NoError(s.t, r.Close())
	n.part = &simPart{oracle: s.oracle, replica: diskdir.ID(id)}
	if s.plan.beside {
		s.putBeside(n, dir)
	}
	require.NoError(s.t, dir.Close())
	s.mu.Lock()
	s.nodes = append(s.nodes, n)
	s.mu.Unlock()
	return n
}

// startNode starts a process on a node.
func (s *sim) startNode(n *simNode) {
	if n.life != nil || s.ended || n.gone || n.away {
		return
	}
	n.lives++
	p := &simProcess{n: n, s: s, fs: n.fs, done: make(chan struct{}), rng: mrand.New(mrand.NewPCG(s.seed, n.id<<32|uint64(n.lives)))}
	l := &simLife{simProcess: p, part: n.part}
	s.mu.Lock()
	n.life = l
	s.mu.Unlock()
	if !s.healing && l.rng.IntN(4) == 0 && s.plan.has("crash at a call") { // crash during recovery
		l.crashAt, l.crashCut, l.after = 1+l.rng.IntN(60), simCut(l.rng), l.rng.IntN(2) == 0
	}
	n.fs.Watch(&faultfs.Hooks{Before: l.before, After: l.afterCall})
	s.note("node %d: life %d begins", n.id, n.lives)
	l.run(func() {
		if l.err = l.open(); l.err != nil {
			l.ended.Store(true)
			return
		}
		l.countReads.Store(true)
		l.opened.Store(true)
	})
	// Start processes one at a time, because the scheduler could reorder them on a loaded machine.
	synctest.Wait()
}

// freeze suspends the node's process for d.
func (n *simNode) freeze(d time.Duration) { n.frozen.Store(time.Now().Add(d).UnixNano()) }

// thaws returns the remaining duration of the freeze, which is not positive if the node is running.
func (n *simNode) thaws() time.Duration { return time.Until(time.Unix(0, n.frozen.Load())) }

// run calls f in a new goroutine that belongs to the process.
func (l *simProcess) run(f func()) {
	l.wg.Go(func() {
		defer l.caught()
		f()
	})
}

// caught turns a panic into a violation, unless the process has already crashed.
func (l *simProcess) caught() {
	r := recover()
	if r == nil {
		return
	}
	if l.dead.Load() {
		l.s.worked("panics in crashed processes", 1)
		return
	}
	l.s.violate("node %d: panic: %v", l.n.id, r)
	fmt.Printf("%s\nviolations: 1\n", debug.Stack())
	os.Exit(1) // the panicking goroutine may have left locks held
}

func (l *simLife) open() error {
	n, s := l.n, l.s
	random := &simReader{r: mrand.New(mrand.NewPCG(s.seed, n.id<<32|uint64(n.lives)<<1|1))}
	log := slog.New(slog.DiscardHandler)
	if s.trace != nil {
		log = slog.New(slog.NewTextHandler(simLog{s, n.id}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	dir, err := diskdir.Open(n.fs, "disk-0", "tenant", simSegment, random)
	if err != nil {
		return err
	}
	d, err := OpenDisk(Config{FS: n.fs, Rand: random, Logger: log, CheckpointBytes: s.plan.checkpointBytes, MemTableBytes: 256 << 10, PlaceBytes: s.plan.placeBytes,
		SealFileBytes: 1, MinFiledBlocks: 1 + int(mix(s.seed, 52)%6), Manual: true, WriteAhead: mix(s.seed, 53)%3 == 0}, dir)
	if err != nil {
		return errors.Join(err, dir.Close())
	}
	l.disk = d
	if n.beside != nil && l.servesBeside() {
		l.beside = &simLife{simProcess: l.simProcess, part: n.beside, alone: true}
		if err := l.beside.openGroup(nil, log); err != nil {
			return err
		}
		l.beside.opened.Store(true)
	}
	return l.openGroup(l.peers(), log)
}

// peers returns the replica's peer configuration, or nil to open the replica without peers.
func (l *simLife) peers() *PeersConfig {
	n, s := l.n, l.s
	s.mu.Lock()
	several, force := s.object.several, s.object.survivor == n.id
	s.mu.Unlock()
	// Sometimes open a single replica as if it had no transport.
	if !several && (!s.plan.replaceNode || mix(s.seed, n.id, uint64(n.lives), 3)%3 == 0) {
		l.alone = true
		return nil
	}
	peers := &PeersConfig{Tick: -1, After: l.later, Send: l.send, Fetch: l.fetch, LogBytes: s.plan.logBytes, RetainBytes: s.plan.retainBytes, Force: force, Witness: n.witness, KeepBytes: s.plan.keepBytes}
	if mix(s.seed, 0, 0, 11)%2 == 0 { // otherwise no group would quiesce between faults
		peers.IdleTicks = 1
	}
	if s.plan.replaceNode || s.plan.witness {
		peers.Members, peers.Copies, peers.Changed = s.members, s.copies, l.changed
	}
	if !several {
		peers.Founders = []uint64{n.id}
	} else if n.founder && !s.ready {
		for id := uint64(1); id <= uint64(s.plan.nodes); id++ {
			peers.Founders = append(peers.Founders, id)
		}
	}
	return peers
}

// openGroup opens the replica in its process.
func (l *simLife) openGroup(peers *PeersConfig, log *slog.Logger) (err error) {
	s := l.s
	if s.plan.key != nil && (!l.n.witness || l.part == l.n.beside) {
		if l.keys, err = seal.New(s.plan.key, "tenant"); err != nil {
			return err
		}
		l.keys.Audit = func(i record.Incarnation, nonce [12]byte) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if !l.dead.Load() {
				l.part.oracle.nonce(i, nonce)
			}
		}
	}
	r, err := l.disk.dir.OpenReplica(l.part.replica)
	if err != nil {
		return err
	}
	g, err := l.disk.OpenGroup(GroupConfig{Replica: r, Keys: l.keys, Logger: log, Peers: peers, Committed: l.committed})
	if err != nil {
		return errors.Join(err, r.Close())
	}
	if s.origin != nil && l.part == l.n.part && !l.n.witness {
		g.filler.SetTier(simTier{l})
	}
	l.group = g
	if peers != nil {
		l.part.oracle.checkTermsAscend(l)
		l.checkVote()
	}
	if peers != nil && peers.Force {
		s.mu.Lock()
		l.part.oracle.forced(l)
		s.mu.Unlock()
	}
	return nil
}

type simLog struct {
	s  *sim
	id uint64
}

func (w simLog) Write(b []byte) (int, error) {
	fmt.Fprintf(w.s.trace, "%12v      log of %d: %s", time.Since(w.s.begin), w.id, b)
	return len(b), nil
}

// committed reports a committed entry to the oracle.
func (l *simLife) committed(index record.Index, term uint64, r *record.Record) {
	if l.dead.Load() {
		return
	}
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.part.committed = max(l.part.committed, index)
	l.part.oracle.commit(index, term, r, l.n.id)
}

// before is the hook that runs before each disk call. It injects crashes, errors and delays.
func (l *simProcess) before(op *faultfs.Op) error {
	meta := strings.Contains(op.Path+"/", "/meta/")
	if op.Kind == faultfs.Remove && meta {
		if l.n.damaged.Load() { // a state transfer deletes all corrupt metadata files
			return nil
		}
		// Skip the removal: Pebble deletes files in the background, so the timing would depend on
		// the scheduler.
		return faultfs.ErrPretend
	}
	if op.Kind == faultfs.Read && l.countReads.Load() && op.Base() == "arena" {
		l.n.cost.Load().arenaBytes.Add(int64(op.Len))
	}
	if op.Kind == faultfs.Read || op.Kind == faultfs.Open || l.dead.Load() {
		return nil
	}
	ofSegment := op.Kind == faultfs.Sync && l.isSegment(op.Path)
	exits := meta && l.s.plan.disks > 1 && l.exitsOnFullDisk(op)
	l.mu.Lock()
	l.ops++
	if exits {
		l.crashCut = faultfs.Killed
	}
	if l.crashAt == l.ops && !l.after || exits {
		l.crash(op)
	}
	fails := false
	if sync := op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir; sync && !meta && l.failIn > 0 {
		l.failIn--
		fails = l.failIn == 0
	}
	slow, first := time.Duration(0), false
	if ofSegment && !l.applying.Load() && !fails {
		if !l.n.replacingState() {
			slow = l.s.plan.syncTime/2 + time.Duration(l.rng.Int64N(int64(l.s.plan.syncTime)))
			if l.n.slow.Load() > 0 {
				slow += time.Duration(l.rng.Int64N(l.n.slow.Load()))
			}
		}
		first = l.rng.IntN(2) == 0
	}
	if fails {
		l.injected = true
	}
	l.mu.Unlock()
	if fails {
		l.s.mu.Lock()
		l.s.faults["fsync error"]++
		l.s.mu.Unlock()
		return &os.PathError{Op: "sync", Path: op.Path, Err: syscall.EIO}
	}
	if slow > 0 && first {
		l.sleep(slow)
	} else if slow > 0 {
		op.Part = -int(slow) // a negative Part makes afterCall sleep
	}
	return nil
}

// isSegment reports whether an open file is a segment of the journal. It keeps the name with which it was created.
func (l *simProcess) isSegment(name string) bool {
	if created, ok := strings.CutSuffix(name, ".tmp"); ok {
		_, err := l.fs.Stat(created + ".seg")
		return err == nil
	}
	return strings.HasSuffix(name, ".seg")
}

// replacingState reports whether the node's replica is receiving a state transfer.
func (n *simNode) replacingState() bool {
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	return n.life != nil && n.life.group != nil && n.life.group.replica.ReplacingState()
}

func (l *simProcess) sleep(d time.Duration) {
	l.syncing.Add(1)
	defer l.syncing.Add(-1)
	time.Sleep(d)
	for wait := l.n.thaws(); wait > 0 && !l.dead.Load(); wait = l.n.thaws() {
		time.Sleep(wait)
	}
}

// afterCall is the hook that runs after each disk call.
func (l *simProcess) afterCall(op *faultfs.Op) {
	if l.dead.Load() {
		return
	}
	l.mu.Lock()
	if l.crashAt == l.ops && l.after && op.Kind != faultfs.Read && op.Kind != faultfs.Open {
		l.crash(op)
	}
	l.mu.Unlock()
	if op.Kind == faultfs.Sync && op.Part < 0 {
		l.sleep(time.Duration(-op.Part))
	}
}

// crash captures the disk image at the current call and marks the process as dead, so that its
// later actions have no effect. The caller holds l.mu.
func (l *simProcess) crash(op *faultfs.Op) {
	l.image = l.n.fs.Image(l.rng, l.crashCut, op)
	l.dead.Store(true)
	l.liftLimit()
	l.s.mu.Lock()
	l.s.faults["crash at a call: "+l.crashCut.String()]++
	l.s.mu.Unlock()
}

func simCut(rng *mrand.Rand) faultfs.Cut { return faultfs.Cut(rng.IntN(int(faultfs.Cuts))) }

// crashNow kills a process, and replaces its disk with the crash image for the given kind of cut.
func (s *sim) crashNow(l *simLife, cut faultfs.Cut) {
	n := l.n
	img := n.fs.Image(l.rng, cut, nil)
	s.kill(l)
	n.fs = img
	s.keepImage(n)
}

// kill ends a process and leaves its disk unchanged.
func (s *sim) kill(l *simLife) {
	l.dead.Store(true)
	s.reap(l.n.life)
}

// reap detaches a dead process from its node, and cleans up its goroutines and files in the
// background.
func (s *sim) reap(l *simLife) {
	s.mu.Lock()
	l.n.life = nil
	s.mu.Unlock()
	l.n.freeze(0)
	l.liftLimit()
	close(l.done)
	s.wg.Go(func() {
		if l.opened.Load() {
			l.fail()
			l.beside.fail()
		}
		l.wg.Wait() // also waits for an open that is in progress
		if !l.closing.Load() {
			l.closeFiles()
			l.beside.closeFiles()
		}
		if l.disk != nil && !l.closing.Load() {
			_ = l.disk.Close()
		}
	})
}

// fail unblocks all goroutines that wait on the group of a dead process.
func (l *simLife) fail() {
	if l == nil || l.group == nil {
		return
	}
	_ = l.group.log.Fail(errSimDeath)
	l.group.stop()
}

// closeFiles closes the store and the directory of a dead process's replica.
func (l *simLife) closeFiles() {
	l.fail()
	if l == nil || l.group == nil || l.shut {
		return
	}
	l.group.replica.ReleaseStore()
	_ = l.group.replica.CloseStore()
	_ = l.group.replica.Dir.Close()
}

// restart starts a node again after a random delay.
func (s *sim) restart(n *simNode) {
	s.after(s.between(0, s.plan.restart), func() { s.startNode(n) })
}

// stop shuts a process down gracefully.
func (s *sim) stop(l *simLife) {
	if l.dead.Load() || l.syncing.Load() > 0 || l.applying.Load() || l.committing.Load() || s.opens(l) {
		return
	}
	s.fault("orderly stop", "node %d", l.n.id)
	l.closing.Store(true)
	l.applying.Store(true) // disable slow syncs, because these syncs hold locks
	l.run(func() {
		if l.beside != nil && l.beside.opened.Load() {
			l.beside.drain()
			l.err = l.beside.group.Close(context.Background())
		}
		l.drain()
		l.err = errors.Join(l.err, l.group.Close(context.Background()), l.disk.Close())
		l.ended.Store(true)
	})
}

// opens reports whether the owner of a single-member group in this process is about to read its
// store.
func (s *sim) opens(l *simLife) bool {
	for _, o := range []*simOwner{s.owner, l.n.ownerBeside()} {
		if o != nil && o.l.group.log.Alone() && (o.l == l || o.l == l.beside) && !o.opened.Load() && !o.ended.Load() {
			return true
		}
	}
	return false
}

// drain applies all pending records of a single-member group before it is closed.
func (l *simLife) drain() {
	if !l.group.log.Alone() {
		return
	}
	l.disk.CommitAndWait()
	for left := 1; left > 0; {
		left, _ = l.group.apply.Pending()
		if left > 0 && !l.group.apply.Next() {
			return
		}
	}
}

// ticks schedules a node's clock ticks.
func (s *sim) ticks(n *simNode) {
	s.after(time.Duration(float64(s.plan.tick)/n.clock*(0.9+0.2*s.rng.Float64())), func() {
		s.tick(n)
		s.ticks(n)
	})
}

func (s *sim) tick(n *simNode) {
	if l := n.life; l != nil && !l.alone && l.opened.Load() && !l.closing.Load() && n.thaws() <= 0 {
		// Without enough space for the retained log, a follower may never catch up under writes.
		// That is a fault, so it ends with the others.
		if peers := &l.group.replica.Peers; s.healing && peers.RetainBytes != 0 {
			peers.RetainBytes = 0
		}
		if l.group.log.Rest.Resting() {
			s.worked("ticks while quiesced", 1)
			if l.rested++; l.rested%quiesceFactor != 0 {
				return
			}
		}
		l.group.tick()
	}
}

// later implements PeersConfig.After on the node's simulated clock.
func (l *simLife) later(d time.Duration, f func()) {
	l.s.after(time.Duration(float64(d)/l.n.clock), func() {
		if l.dead.Load() {
			return
		}
		if l.n.thaws() > 0 || !l.opened.Load() {
			l.later(time.Millisecond, f)
			return
		}
		f()
	})
}

func (s *sim) node(id uint64) *simNode {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		if n.id == id {
			return n
		}
	}
	return nil
}

// verifySoon periodically compares a random node's store with the oracle.
func (s *sim) verifySoon() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if l := n.life; l != nil && l.opened.Load() && !l.closing.Load() && !l.applying.Load() && !l.group.replica.ReplacingState() {
		s.verify(l)
		s.verifyBeside(l)
	}
	s.after(s.between(300*time.Millisecond, 2*time.Second), s.verifySoon)
}

func (s *sim) verify(l *simLife) bool {
	// Skip witnesses, which have no store, and nodes with injected corruption (see scrubSoon).
	if l.part == l.n.part && (l.n.witness || l.n.rotten || l.n.damaged.Load()) {
		return true
	}
	st, err := l.stateOf()
	s.mu.Lock()
	if err == nil {
		err = l.part.oracle.check(st)
	}
	s.work["stores compared"]++
	s.mu.Unlock()
	if err != nil {
		s.violate("node %d: %v", l.n.id, err)
	}
	return err == nil
}
