package recordlog

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/diskload"
	"github.com/remora-storage/remora/internal/membudget"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/internal/spool"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

// Disk is the group commit of the journal, which the log shares with the logs of other replicas.
type Disk interface {
	// RequestCommit schedules a background commit, either after a short delay or immediately. It
	// never blocks.
	RequestCommit(atOnce bool)
	// CommitAndWait returns after a commit of everything that was appended before the call.
	CommitAndWait()
	// CommitOrLeave runs a commit. If one is in progress, it leaves the new commit to that
	// goroutine and returns immediately.
	CommitOrLeave()
	// CommitOrJoin runs a commit. If one is in progress, it waits for that commit instead and
	// returns false.
	CommitOrJoin() (committed bool)
	// Sync makes everything durable that was appended before the call, without notifying any log.
	Sync() (journal.LSN, error)
	// Release frees the journal segments below a position, unless another log needs them.
	Release(below journal.LSN) error
}

// Applier receives the committed entries. Its methods must not block or call the log.
type Applier interface {
	// Enqueue queues a copy of items, which directly follow the items of the previous call.
	Enqueue(items []Item)
	// Discard drops the queued items up to an index, and returns their size.
	Discard(upTo record.Index) (bytes int64)
	// ApplyNow disables the batching delay until done is called.
	ApplyNow() (done func())
	// Backlogged reports whether the owner must wait for the queue to shrink.
	Backlogged() bool
	// RequestCheckpoint schedules a checkpoint.
	RequestCheckpoint()
	// HasReader reports whether a file system is reading the store.
	HasReader() bool
	// Wake signals that the replica has stopped or that a state transfer has ended.
	Wake()
}

// Config configures a Log.
type Config struct {
	Replica *local.Replica
	Journal *journal.Journal
	Disk    Disk
	Load    *diskload.Disk // may be nil
	Trace   *telemetry.VolumeRecorder
	Memory  *membudget.Account // may be nil; see memoryLimit
	// OnCommit, if set, is called for every committed entry, with the log's lock held.
	OnCommit func(index record.Index, term uint64, r *record.Record)

	MaxUnaccepted, MaxUnapplied int64 // byte limits above which Owner.Admit blocks
	PlaceBytes                  int64 // minimum size of content that is placed in the arena; negative disables placing
}

// Log is the replicated log of one replica.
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
	changed *sync.Cond      // signaled on any change to the log or its components
	core    *consensus.Core // nil until Load
	table   table
	writer  writer
	sender  sender
	spans   spans
	late    lateAppends

	liveness liveness

	committed  record.Index
	acceptance record.Acceptance // acceptance state at the index committed
	installed  record.Index      // entries up to this index are already in the store and are skipped
	unapplied  int64             // bytes of unapplied records that are committed or the local owner's
	taken      []Item            // scratch buffer for takeCommitted
	ticks      int
}

// New returns a log that stays inactive until Load is called.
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
	l.late.log, l.liveness.log = l, l
	l.sender.windows = map[uint64]*window{}
	l.Retained.log = l
	l.Retained.spool = spool.New(r.FS, r.FS.PathJoin(r.Dir.Path(), "retained.tmp"), spoolSegmentFactor*r.Peers.LogBytes)
	l.Throttle.log, l.Throttle.applied = l, map[uint64]uint64{}
	l.Restore = Restore{log: l, requests: make(chan struct{}, 1)}
	l.Rest = Rest{log: l, idleAt: map[uint64]int{}, woken: make(chan struct{}, 1)}
	return l
}

// unlock releases l.mu, and then flushes the messages that were sent while it was held.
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

// Inspect calls visit with the Raft core locked. visit must not modify the core or call the log.
func (l *Log) Inspect(visit func(*consensus.Core)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	visit(l.core)
}

// Step calls change with the Raft core locked, and then processes Raft's output. It does nothing if
// the replica has stopped.
func (l *Log) Step(change func(*consensus.Core)) {
	l.mu.Lock()
	defer l.unlock()
	if !l.replica.Stopped() {
		l.Rest.wake()
		change(l.core)
		l.process()
	}
}

// Alone reports whether the group has only ever had this one member.
func (l *Log) Alone() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Alone()
}

// Position describes how far a log is committed and applied.
type Position struct {
	Committed, Applied record.Index
	Acceptance         record.Acceptance // acceptance state at Committed
	UnappliedBytes     int64
	CommittedBytes     int64 // total size of the records committed since the log was opened
}

// Position returns the current position of the log.
func (l *Log) Position() Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Position{l.committed, l.replica.Applied(), l.acceptance, l.unapplied, l.Throttle.committed}
}

// Status returns this replica's view of the Raft group.
func (l *Log) Status() consensus.Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Status()
}

// Fail stops the replica, so that it writes nothing more, and wakes all waiters. It returns err.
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

// Close makes the log reject new records, and wakes all waiters.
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

// Wake makes all waiters recheck external conditions, such as cancellation or a stalled store.
func (l *Log) Wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed.Broadcast()
}
