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
	"github.com/remora-storage/remora/disk/faultfs"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// simNode is a node of a simulated group: a disk, and perhaps a process.
type simNode struct {
	s         *sim
	id        uint64
	fs        *faultfs.FS
	founder   bool
	witness   bool
	gone      bool     // for good, with its disk
	filled    bool     // the object has said so of its replica, once
	rotten    bool     // a bit of its content has turned over, and is not healed
	life      *simLife // nil: no process; s.mu is held where it changes
	lives     int
	away      bool     // for a while, with its disk
	forgotten bool     // the others hear nothing of it any more
	part      *simPart // of the group
	beside    *simPart // of the group of one that shares its disk; nil: there is none
	clock     float64  // its speed
	slow      atomic.Int64
	frozen    atomic.Int64 // until then
	damaged   atomic.Bool  // its metadata is, and the state of a peer has not come yet
}

// simPart is a node's part in a group, over all of its processes.
type simPart struct {
	oracle    *simOracle   // of the group
	replica   diskdir.ID   // here
	committed record.Index // the newest that any of its processes knew to be
	owner     *simOwner    // the newest one, where the group is of one and shares the disk
	epoch     uint64       // of that
}

// simLife is a replica in a process: while that lives.
type simLife struct {
	*simProcess
	rested int // ticks
	part   *simPart
	group  *Group
	keys   *seal.Keys
	beside *simLife // in the same process, of the other group; nil: not served

	opened             atomic.Bool
	filling            atomic.Bool
	scrubbing, healed  atomic.Bool
	applyDue, catchDue atomic.Bool
	owned              bool // it has or had the owner
	alone              bool // a group of one
	wasAlone           bool // when the simulation looked last
	shut               bool // closed, while the process goes on
}

// simProcess is one process on a node.
type simProcess struct {
	n    *simNode
	s    *sim
	disk *Disk
	done chan struct{} // closed when it dies
	wg   sync.WaitGroup
	dead atomic.Bool

	ended, closing       atomic.Bool
	committing, applying atomic.Bool
	commitDue            bool
	err                  error        // of the opening or the end
	syncing              atomic.Int32 // slow ones

	mu       sync.Mutex // of the hooks
	rng      *mrand.Rand
	ops      int
	crashAt  int // which call of the disk is the last; 0: none
	crashCut faultfs.Cut
	after    bool // when that call is done
	failIn   int  // the how many-th sync fails
	injected bool
	image    *faultfs.FS // what the crash left
}

var errSimDeath = errors.New("the process is dead")

const simSegment = 128 << 10

// setup makes the nodes with their replicas.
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
	s.after(s.plan.duration, s.heal)
	s.after(50*time.Millisecond, s.owners)
	s.after(s.plan.faultEvery, s.faultSoon)
	s.after(time.Second, s.verifySoon)
	if s.plan.replaceNode {
		s.after(time.Second, s.membersSoon)
	}
	if s.plan.disks > 0 {
		s.disks()
	}
}

func (s *sim) addNode(id uint64) *simNode {
	n := &simNode{s: s, id: id, clock: 0.8 + 0.4*s.rng.Float64(), fs: faultfs.New(mrand.New(mrand.NewPCG(s.seed, id<<8)))}
	random := &simReader{r: mrand.New(mrand.NewPCG(s.seed, id<<8|1))}
	dir, err := diskdir.Open(n.fs, "disk-0", "tenant", simSegment, random)
	require.NoError(s.t, err)
	r, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: diskdir.ID(id), Group: 9, VolumeUID: "uid", Volume: "v"})
	require.NoError(s.t, err)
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
	p := &simProcess{n: n, s: s, done: make(chan struct{}), rng: mrand.New(mrand.NewPCG(s.seed, n.id<<32|uint64(n.lives)))}
	l := &simLife{simProcess: p, part: n.part}
	s.mu.Lock()
	n.life = l
	s.mu.Unlock()
	if !s.healing && l.rng.IntN(4) == 0 && s.plan.has("crash at a call") { // in its recovery
		l.crashAt, l.crashCut, l.after = 1+l.rng.IntN(60), simCut(l.rng), l.rng.IntN(2) == 0
	}
	n.fs.Watch(&faultfs.Hooks{Before: l.before, After: l.afterCall})
	s.note("node %d: life %d begins", n.id, n.lives)
	l.run(func() {
		if l.err = l.open(); l.err != nil {
			l.ended.Store(true)
			return
		}
		l.opened.Store(true)
	})
	synctest.Wait() // one after the other: on a loaded machine the scheduler may change the order
}

// freeze stops a node's processes for a while.
func (n *simNode) freeze(d time.Duration) { n.frozen.Store(time.Now().Add(d).UnixNano()) }

// thaws tells in how long it is over.
func (n *simNode) thaws() time.Duration { return time.Until(time.Unix(0, n.frozen.Load())) }

// run has something done in a goroutine of the process.
func (l *simProcess) run(f func()) {
	l.wg.Go(func() {
		defer l.caught()
		f()
	})
}

// caught turns a panic into a violation, unless the process is dead already.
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
	os.Exit(1) // locks may be held for ever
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
		Manual: true}, dir)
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

// peers is how the replica takes part in its group; nil: it is alone, and gets no others while it is open.
func (l *simLife) peers() *PeersConfig {
	n, s := l.n, l.s
	s.mu.Lock()
	several, force := s.object.several, s.object.survivor == n.id
	s.mu.Unlock()
	if !several && (!s.plan.replaceNode || mix(s.seed, n.id, uint64(n.lives), 3)%3 == 0) { // as where there is no way to others
		l.alone = true
		return nil
	}
	peers := &PeersConfig{Tick: -1, After: l.later, Send: l.send, Fetch: l.fetch, LogBytes: s.plan.logBytes, RetainBytes: s.plan.retainBytes, Force: force, Witness: n.witness, KeepBytes: s.plan.keepBytes}
	if mix(s.seed, 0, 0, 11)%2 == 0 { // or no group would rest between its faults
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

// openGroup opens the replica's part of its group.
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
	l.group = g
	if peers != nil {
		l.part.oracle.checkTermsAscend(l)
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

// committed tells the oracle.
func (l *simLife) committed(index record.Index, term uint64, r *record.Record) {
	if l.dead.Load() {
		return
	}
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.part.committed = max(l.part.committed, index)
	l.part.oracle.commit(index, term, r, l.n.id)
}

// before is called before each call of the disk.
func (l *simProcess) before(op *faultfs.Op) error {
	meta := strings.Contains(op.Path+"/", "/meta/")
	if op.Kind == faultfs.Remove && meta {
		if l.n.damaged.Load() { // all of it goes
			return nil
		}
		return faultfs.ErrPretend // Pebble removes in the background: when would depend on the scheduler
	}
	if op.Kind == faultfs.Read || op.Kind == faultfs.Open || l.dead.Load() {
		return nil
	}
	l.mu.Lock()
	l.ops++
	if l.crashAt == l.ops && !l.after {
		l.crash(op)
	}
	fails := false
	if sync := op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir; sync && !meta && l.failIn > 0 {
		l.failIn--
		fails = l.failIn == 0
	}
	slow, first := time.Duration(0), false
	if op.Kind == faultfs.Sync && strings.HasSuffix(op.Path, ".seg") && !l.applying.Load() && !fails {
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
		op.Part = -int(slow) // afterwards
	}
	return nil
}

// replacingState tells that the state of its replica is being replaced.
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

// afterCall is called when a call of the disk is done.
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

// crash takes what is left at this call. What the process does afterwards nobody sees. l.mu is held.
func (l *simProcess) crash(op *faultfs.Op) {
	l.image = l.n.fs.Image(l.rng, l.crashCut, op)
	l.dead.Store(true)
	l.s.mu.Lock()
	l.s.faults["crash at a call: "+l.crashCut.String()]++
	l.s.mu.Unlock()
}

func simCut(rng *mrand.Rand) faultfs.Cut { return faultfs.Cut(rng.IntN(int(faultfs.Cuts))) }

// crashNow ends a process, and leaves its disk as the cut says.
func (s *sim) crashNow(l *simLife, cut faultfs.Cut) {
	n := l.n
	img := n.fs.Image(l.rng, cut, nil)
	s.kill(l)
	n.fs = img
	s.keepImage(n)
}

// kill ends a process.
func (s *sim) kill(l *simLife) {
	l.dead.Store(true)
	s.reap(l.n.life)
}

// bury lets what is left of a process end: nobody hears of it any more.
func (s *sim) reap(l *simLife) {
	s.mu.Lock()
	l.n.life = nil
	s.mu.Unlock()
	l.n.freeze(0)
	close(l.done)
	s.wg.Go(func() {
		if l.opened.Load() {
			l.fail()
			l.beside.fail()
		}
		l.wg.Wait() // the opening, too
		if !l.closing.Load() {
			l.closeFiles()
			l.beside.closeFiles()
		}
		if l.disk != nil && !l.closing.Load() {
			_ = l.disk.Close()
		}
	})
}

// fail has everybody return who waits for the group of a dead process.
func (l *simLife) fail() {
	if l == nil || l.group == nil {
		return
	}
	_ = l.group.log.Fail(errSimDeath)
	l.group.stop()
}

// letGo closes what a dead process has open.
func (l *simLife) closeFiles() {
	l.fail()
	if l == nil || l.group == nil || l.shut {
		return
	}
	l.group.replica.ReleaseStore()
	_ = l.group.replica.CloseStore()
	_ = l.group.replica.Dir.Close()
}

// restart starts a node again after a while.
func (s *sim) restart(n *simNode) {
	s.after(s.between(0, s.plan.restart), func() { s.startNode(n) })
}

// stop ends a process in good order.
func (s *sim) stop(l *simLife) {
	if l.dead.Load() || l.syncing.Load() > 0 || l.applying.Load() || l.committing.Load() || s.opens(l) {
		return
	}
	s.fault("orderly stop", "node %d", l.n.id)
	l.closing.Store(true)
	l.applying.Store(true) // its syncs are not slow: they hold locks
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

// opens tells that an owner of a group of one in the process is about to read its store.
func (s *sim) opens(l *simLife) bool {
	for _, o := range []*simOwner{s.owner, l.n.ownerBeside()} {
		if o != nil && o.l.group.log.Alone() && (o.l == l || o.l == l.beside) && !o.opened.Load() && !o.ended.Load() {
			return true
		}
	}
	return false
}

// drain applies all that a group of one has, before it is closed.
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

// ticks is the clock of a node.
func (s *sim) ticks(n *simNode) {
	s.after(time.Duration(float64(s.plan.tick)/n.clock*(0.9+0.2*s.rng.Float64())), func() {
		s.tick(n)
		s.ticks(n)
	})
}

func (s *sim) tick(n *simNode) {
	if l := n.life; l != nil && !l.alone && l.opened.Load() && !l.closing.Load() && n.thaws() <= 0 {
		if l.group.log.Rest.Resting() {
			s.worked("ticks while quiesced", 1)
			if l.rested++; l.rested%quiesceFactor != 0 {
				return
			}
		}
		l.group.tick()
	}
}

// after is a timer of a process.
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

// verifySoon compares the stores of nodes with the oracle's, again and again.
func (s *sim) verifySoon() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if l := n.life; l != nil && l.opened.Load() && !l.closing.Load() && !l.applying.Load() && !l.group.replica.ReplacingState() {
		s.verify(l)
		s.verifyBeside(l)
	}
	s.after(s.between(300*time.Millisecond, 2*time.Second), s.verifySoon)
}

func (s *sim) verify(l *simLife) bool {
	if l.part == l.n.part && (l.n.witness || l.n.rotten || l.n.damaged.Load()) { // it has none, or knows it, or will find it: scrubSoon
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
