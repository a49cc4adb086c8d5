package recordlog

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/internal/spool"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/members"
	"github.com/remora-storage/remora/sidecar/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

// Disk is the group commit of the journal that the log shares with others.
type Disk interface {
	// RequestCommit has a commit made in the background, soon or at once. It never blocks.
	RequestCommit(atOnce bool)
	// CommitAndWait returns after a commit of everything that was appended before.
	CommitAndWait()
	// CommitOrLeave makes that commit, or leaves it to who is in one now.
	CommitOrLeave()
	// CommitOrJoin makes that commit, or waits for the end of the one that is under way and returns false.
	CommitOrJoin() (committed bool)
	// Sync makes everything durable that was appended before, and tells no log.
	Sync() (journal.LSN, error)
	// Release gives back the segments below a position that no log needs.
	Release(below journal.LSN) error
}

// Applier takes what is committed. No method may block, or call the log.
type Applier interface {
	// Enqueue copies items, which follow those before.
	Enqueue(items []Item)
	// Discard drops what is queued up to an index, and returns its size.
	Discard(upTo record.Index) (bytes int64)
	// ApplyNow has nothing wait for a fuller batch until done is called.
	ApplyNow() (done func())
	// RequestCheckpoint has one made soon.
	RequestCheckpoint()
	// HasReader tells whether a file system reads the store.
	HasReader() bool
	// Wake says that the replica has stopped, or has its state again.
	Wake()
}

// Config of a Log.
type Config struct {
	Replica *local.Replica
	Journal *journal.Journal
	Disk    Disk
	Trace   *telemetry.VolumeRecorder
	// OnCommit is told of every entry that is committed, with the lock held; may be nil.
	OnCommit func(index record.Index, term uint64, r *record.Record)

	MaxUnaccepted, MaxUnapplied int64 // bytes beyond which Owner.Admit waits
	PlaceBytes                  int64 // of new content that goes into the arena at once; below 0: none does
}

// Log is one replica's log.
type Log struct {
	Owner      Owner
	Membership Membership
	Room       Room
	Retention  Retention
	Retained   Retained
	Throttle   Throttle
	Restore    Restore
	Witness    Witness
	Rest       Rest

	cfg     Config
	replica *local.Replica
	applier Applier
	decoder wire.Decoder
	placer  placer

	mu      sync.Mutex
	changed *sync.Cond      // anything below, or in the parts above, has changed
	core    *consensus.Core // nil until Load
	table   table
	writer  writer
	sender  sender
	spans   spans

	committed  record.Index
	acceptance record.Acceptance // of what is committed
	installed  record.Index      // entries up to here came with the store, and are not applied
	unapplied  int64             // bytes that are committed or the owner's, and not applied
	taken      []Item            // scratch of takeCommitted
	ticks      int
	lateSoon   bool // sendLate is to be called
}

// New returns a log that takes part in nothing until Load.
func New(cfg Config) *Log {
	r := cfg.Replica
	l := &Log{cfg: cfg, replica: r, table: newTable()}
	l.changed = sync.NewCond(&l.mu)
	l.decoder = wire.Decoder{Self: r.ID, Keys: r.Keys, Witness: r.IsWitness()}
	l.placer = placer{replica: r, least: cfg.PlaceBytes,
		unmarked: map[record.BlobID]journal.LSN{}, placedAt: map[record.BlobID]uint64{}}
	l.spans = spans{trace: cfg.Trace, self: r.ID, flights: map[uint64][]flight{}}
	l.writer.log, l.sender.log, l.Owner.log, l.Retention.log, l.Witness.log = l, l, l, l, l
	l.Membership = Membership{log: l, planner: members.NewPlanner()}
	l.Room = Room{log: l, here: wire.Unlimited, plan: newSpacePlan()}
	l.sender.windows = map[uint64]*window{}
	l.Retained.log = l
	l.Retained.spool = spool.New(r.FS, r.FS.PathJoin(r.Dir.Path(), "retained.tmp"), spoolSegmentFactor*r.Peers.LogBytes)
	l.Throttle.log, l.Throttle.applied = l, map[uint64]uint64{}
	l.Restore = Restore{log: l, requests: make(chan struct{}, 1)}
	l.Rest = Rest{log: l, idleAt: map[uint64]int{}, woken: make(chan struct{}, 1)}
	return l
}

// unlock gives back l.mu, and then flushes what was sent.
func (l *Log) unlock() {
	var to [4]uint64
	unflushed := append(to[:0], l.sender.unflushed...)
	l.sender.unflushed = l.sender.unflushed[:0]
	l.mu.Unlock()
	if flush := l.replica.Peers.Flush; flush != nil {
		for _, id := range unflushed {
			flush(id)
		}
	}
}

// Inspect calls look with the protocol standing still. look changes nothing, and does not call the log.
func (l *Log) Inspect(visit func(*consensus.Core)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	visit(l.core)
}

// Step calls change, unless the replica has stopped, and then does what the protocol wants done.
func (l *Log) Step(change func(*consensus.Core)) {
	l.mu.Lock()
	defer l.unlock()
	if !l.replica.Stopped() {
		l.Rest.wake()
		change(l.core)
		l.process()
	}
}

// Alone tells that the group has no other member, and never had.
func (l *Log) Alone() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Alone()
}

// Position is how far a log is.
type Position struct {
	Committed, Applied record.Index
	Acceptance         record.Acceptance // of what is committed
	UnappliedBytes     int64
	CommittedBytes     int64 // of the records that were committed since the log was opened
}

// Position returns it.
func (l *Log) Position() Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Position{l.committed, l.replica.Applied(), l.acceptance, l.unapplied, l.Throttle.committed}
}

// Status is how the replica stands in its group.
func (l *Log) Status() consensus.Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Status()
}

// Fail stops the replica: nothing is written any more, and everybody who waits is told. It returns err.
func (l *Log) Fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fail(err)
	return err
}

func (l *Log) fail(err error) {
	l.replica.SetFailed(err)
	l.wakeAll()
}

// Close has the log take nothing more, and tells everybody who waits.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replica.SetClosing()
	l.wakeAll()
}

func (l *Log) wakeAll() {
	l.Owner.wakeAll()
	l.changed.Broadcast()
	if l.applier != nil {
		l.applier.Wake()
	}
}

// Wake has those look again who wait for something that changes without the log: a context, a store that has
// stalled.
func (l *Log) Wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed.Broadcast()
}
