package cachefs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/membudget"
	"github.com/remora-storage/remora/telemetry"
)

// Log is the volume's replicated log, as seen by its single writer.
type Log interface {
	// Append writes the next record to the local journal and returns without syncing it. Calls are
	// serialized and in seq order. The log takes ownership of the record and everything that it
	// points to, and the caller must not modify them. It may release the record's Buffer once. After
	// an error, the record is not in the log and never will be.
	// span identifies the request that produced the record.
	Append(r *record.Record, span telemetry.SpanRef) error
	// OnApplied registers a callback that receives records, in order, once the State contains them.
	OnApplied(applied func([]*record.Record))
	// Admit blocks while too many records are waiting to be accepted or applied. The caller must
	// not hold any lock.
	Admit() error
	// Room is called before an operation that grows the volume by about n bytes. It returns ENOSPC
	// if the disk does not have that much free space, and blocks while freed space is being
	// reclaimed. The caller must not hold any lock.
	Room(n int64) error
	// Wait blocks until all records up to seq are accepted. It returns an error if they no longer
	// can be.
	Wait(ctx context.Context, seq record.Seq) (telemetry.SpanRef, error)
}

// PublishingLog is an optional interface of a Log. With it, reads continue while a record is
// being written to the journal.
type PublishingLog interface {
	// AppendAndPublish is like Log.Append. If it succeeds, it has called publish once, after the
	// journal write and without holding a lock. publish must call queue, which does not wait for
	// the disk. Until then, the log must not apply the record.
	AppendAndPublish(r *record.Record, span telemetry.SpanRef, publish func(queue func())) error
}

// State is the read interface of a replica's store, to which accepted records are applied.
type State interface {
	Get(key []byte) ([]byte, bool, error)
	Scan(lower, upper []byte, visit func(key, value []byte) error) error
	Locate(blob record.BlobID, first, count uint32) (store.Extent, error)
	Read(e store.Extent, dst []byte) error
	Answer(session, unique uint64) ([]byte, bool)
}

// Source provides blocks that are missing from the State, from peers or from the bucket.
type Source interface {
	// Fetch stores in the State those of the blocks [first, first+n) of a chunk that are absent or
	// corrupt. It may fetch more of the chunk. A nil result means that the read should be retried;
	// an error explains why the blocks are unavailable. The caller must not hold any lock.
	Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) error
}

// Limits of the file system format.
const (
	MaxFileSize = 16 << 40 // in bytes
	MaxName     = 255      // in bytes
	MaxSymlink  = 4095
	MaxLinks    = 65000
	MaxXattr    = 64 << 10
	InlineMax   = 2048 // largest file, in bytes, that is stored inline in the metadata
)

// Config configures an FS.
type Config struct {
	Log         Log
	State       State
	Source      Source     // if nil, missing blocks are reported as corruption
	Replicas    Replicas   // if nil, all blocks are read from State
	Keys        *seal.Keys // nil disables encryption
	Epoch       record.Epoch
	Incarnation record.Incarnation
	Session     uint64 // identifies the FUSE connection, or is SharedSession
	// SoleClient limits a volume with SharedSession to one Client; see SetSoleClient.
	SoleClient bool
	NewSession bool   // the mount is new, so no file is still open from a previous process
	Size       uint64 // limit on file data, in bytes
	// Free estimates the free bytes on the underlying disks, for statfs. If it is nil, only Size
	// applies.
	Free func() int64
	// Inodes limits the number of files and directories. 0 means one per 4 KiB of Size, but at
	// least 1024.
	Inodes uint64
	Now    func() time.Time // returns the current time
	// RetryAfter is the delay before work that failed with ENOSPC is retried. 0 means 1 s.
	RetryAfter time.Duration
	Logger     *slog.Logger
	Memory     *membudget.Budget // limits the cache of metadata; may be nil
}

// Unknown is the UID and GID of a caller that the kernel does not identify. On mounts that allow ID
// mapping (Linux 6.12), the kernel identifies only callers that create an inode. The kernel then
// decides itself when set-ID bits must be cleared (see SetAttr.BeforeWrite).
const Unknown = 1<<32 - 1

// Caller describes the request on whose behalf an operation runs.
type Caller struct {
	Unique   uint64        // FUSE request ID without bit 63; 0 if no response is expected
	UID, GID uint32        // credentials of the caller, or Unknown
	IO       *telemetry.IO // trace span of the request; may be nil
	Changed  bool          // set if a record was written; the caller must then call AnswerWritten
	Demoted  bool          // set if set-ID bits were cleared, so the kernel's cached mode may be stale
	// Stored marks the writeback of data that an application wrote through a shared memory mapping.
	// If such a write fails, the kernel discards the data and reports the error at most to the next
	// msync. These writes may therefore exceed the volume's size.
	Stored bool
	// Whole makes a write that does not fit fail with ENOSPC or EFBIG instead of being short.
	Whole bool
	// PageSize, if not 0, is the kernel's page size in bytes. CopyRange then copies only to pages
	// that have no other content, and otherwise returns EOPNOTSUPP.
	PageSize uint64
	// Misses, if not nil, makes an operation return ErrFetchNeeded instead of waiting for a peer or
	// the bucket.
	Misses *Misses
	// Client is the mount that sent the request, if the volume is shared. The FS then repeats the checks
	// that one kernel cannot make for all mounts.
	Client *Client
	// Append makes the write of a Client begin at the end of the file, whatever its offset.
	Append bool
}

// FS is the file system of one volume. It is safe for concurrent use. The package comment describes
// the write path and the lock order.
type FS struct {
	cfg Config

	// changeMu serializes changes. Modifying a field below mu requires both locks, so either is
	// enough to read it. nonces, edges, steps, unfinished, keptZero, listSizes, announcements and
	// clients need only changeMu.
	changeMu sync.Mutex
	mu       sync.RWMutex
	seq      record.Seq // sequence number of the newest record
	nonces   uint16     // nonces consumed by failed attempts to append the next record
	counters meta.Counters
	xattrs   xattrSpace
	view     view
	edges    edges
	resizes  resizes
	observer changeObserver
	steps    steps
	// unfinished holds the files that may still have chunks past EOF, each with an index below which
	// there are none.
	unfinished    map[meta.Ino]uint64
	keptZero      map[meta.Ino]span   // see KeepZero
	listSizes     map[meta.Ino]int    // see listSize
	announcements map[meta.Ino][]byte // see setid.go
	clients       clientTable
	// highWater holds, for blobs that this process created, the block number after the highest
	// block ever written.
	highWater    map[record.BlobID]uint32
	reservations map[meta.Ino]reservation
	unwritten    int64 // total number of reserved blocks that have no data yet
	// reservationWeight is the sum of the reservations' weights.
	reservationWeight int

	// Each of the following parts has its own lock.
	streams     streams
	walks       walks
	lostWrites  lostWrites
	readToEnd   inodeSet // see MayBeMapped
	mappedFiles mappedFiles
	delivered   deliveredResponses
	reaper      *reaper

	fetches context.Context // context for calls to the Source, as requests have none; canceled by Close
	stop    context.CancelFunc

	appliedBatches atomic.Uint64                 // number of calls of applied; changes only while mu is held
	held           atomic.Pointer[chan struct{}] // set while HoldWrites blocks new writes
}

// lock excludes both changes and reads.
func (fs *FS) lock() {
	fs.changeMu.Lock()
	fs.mu.Lock()
}

func (fs *FS) unlock() {
	fs.mu.Unlock()
	fs.changeMu.Unlock()
}

type chunkID struct {
	ino   meta.Ino
	index uint64
}

type nameID struct {
	parent meta.Ino
	name   string
}

// ErrNotFormatted is returned by Open for a volume that has no root directory.
var ErrNotFormatted = errors.New("volume has no file system")

// Open opens the file system. The Owner record of cfg.Epoch must have just been accepted and
// applied. If format is true, Open creates the root directory of a volume that has none. Orphans
// left by other sessions are removed.
func Open(ctx context.Context, cfg Config, format bool) (*FS, error) {
	if cfg.Inodes == 0 {
		cfg.Inodes = defaultInodes(cfg.Size)
	}
	if cfg.RetryAfter == 0 {
		cfg.RetryAfter = time.Second
	}
	if err := meta.CheckNotReverting(cfg.State.Get); err != nil {
		return nil, err
	}
	fs := unopened(cfg)
	if err := fs.chooseSession(); err != nil {
		return nil, err
	}
	fs.fetches, fs.stop = context.WithCancel(context.WithoutCancel(ctx))
	cfg.Log.OnApplied(fs.applied)
	b, ok, err := cfg.State.Get(meta.CountersKey())
	switch {
	case err != nil:
		return nil, err
	case ok:
		if fs.counters, err = meta.DecodeCounters(b); err != nil {
			return nil, err
		}
	case !format:
		return nil, ErrNotFormatted
	default:
		if err := fs.format(ctx); err != nil {
			return nil, fmt.Errorf("create root directory: %w", err)
		}
	}
	fs.view.names.restart(meta.Ino(fs.counters.NextIno))
	if cfg.Source != nil {
		fs.counters.NextBlob = max(fs.counters.NextBlob, FirstBlob(cfg.Epoch))
	}
	if err := fs.loadReservations(); err != nil {
		return nil, err
	}
	if err := fs.loadXattrSpace(); err != nil {
		return nil, err
	}
	if err := fs.loadClients(); err != nil {
		return nil, err
	}
	if err := fs.resumeOrphans(); err != nil {
		return nil, err
	}
	if cfg.Session == SharedSession {
		if err := fs.adoptOrphans(); err != nil {
			return nil, err
		}
	}
	context.AfterFunc(fs.fetches, fs.view.cache.join(cfg.Memory))
	fs.reaper.start()
	fs.reaper.workers.Go(fs.finishXattrCount)
	return fs, nil
}

func unopened(cfg Config) *FS {
	fs := &FS{
		cfg:           cfg,
		view:          view{state: cfg.State, over: newOverlay(), cache: newMetaCache()},
		unfinished:    map[meta.Ino]uint64{},
		steps:         steps{claimed: map[meta.Ino]chan struct{}{}},
		highWater:     map[record.BlobID]uint32{},
		reservations:  map[meta.Ino]reservation{},
		announcements: map[meta.Ino][]byte{},
		listSizes:     map[meta.Ino]int{},
		keptZero:      map[meta.Ino]span{},
		clients:       clientTable{bySlot: map[uint8]*Client{}, unnamed: map[meta.Ino]*Client{}, locks: map[meta.Ino]*fileLocks{}},
		lostWrites:    lostWrites{files: map[meta.Ino]bool{}},
		mappedFiles:   mappedFiles{files: map[meta.Ino]mappedFile{}},
	}
	fs.reaper = newReaper(fs)
	return fs
}

// FirstBlob returns the first blob ID that the owner of a replicated volume uses in epoch e. A
// fenced owner of an earlier epoch may have used IDs in records that were never accepted. Replicas
// may still have data for those IDs in their arenas, so the IDs must not be reused.
func FirstBlob(e record.Epoch) uint64 { return uint64(e) << 32 }

func (fs *FS) format(ctx context.Context) error {
	fs.changeMu.Lock()
	now := meta.TimeOf(fs.cfg.Now())
	// The root has mode 0777, like the emptyDir volume that this volume replaces.
	root := meta.Inode{Mode: syscall.S_IFDIR | 0o777, Nlink: 2, Parent: meta.Root, Atime: now, Mtime: now, Ctime: now, Btime: now}
	c := fs.begin(&Caller{})
	c.counters = meta.Counters{NextIno: uint64(meta.Root) + 1, NextBlob: 1, NextCookie: 3, Inodes: 1}
	c.setInode(meta.Root, root)
	err := c.commit(nil)
	fs.changeMu.Unlock()
	if err != nil {
		return err
	}
	return fs.Sync(ctx, &Caller{})
}

// Sync waits until the records of all completed operations are accepted. It implements fsync(2) for
// both files and directories.
func (fs *FS) Sync(ctx context.Context, c *Caller) error {
	fs.mu.RLock()
	seq := fs.seq
	fs.mu.RUnlock()
	return fs.syncTo(ctx, c, seq)
}

func (fs *FS) syncTo(ctx context.Context, c *Caller, seq record.Seq) error {
	start := telemetry.Now()
	commit, err := fs.cfg.Log.Wait(ctx, seq)
	c.IO.Committed(start, uint64(seq), commit)
	return err
}

// Admit blocks while writes are held or the log's backlog is too large. It must be called before
// each operation that modifies the volume.
func (fs *FS) Admit() error {
	if held := fs.held.Load(); held != nil {
		<-*held
	}
	return fs.cfg.Log.Admit()
}

// throttler is a Log with flow control.
type throttler interface{ Throttle() (waited bool) }

// Throttle blocks while the log slows down writes for a lagging replica, and records the wait in
// the trace. It is called before Admit.
func (fs *FS) Throttle(io *telemetry.IO) {
	if log, ok := fs.cfg.Log.(throttler); ok && log.Throttle() {
		io.Throttled()
	}
}

// writeWindow is a Log that limits the large writes in flight. Each call of BeginWrite, which may block
// briefly, is followed by one of EndWrite. The caller must not hold any lock.
type writeWindow interface {
	BeginWrite(bytes int) (waited bool)
	EndWrite(bytes int)
}

// lockForWrite acquires changeMu for a write of n bytes at off, after everything that may wait.
func (fs *FS) lockForWrite(caller *Caller, ino meta.Ino, off uint64, n int) {
	fs.preloadRange(ino, off, n)
	if log, ok := fs.cfg.Log.(writeWindow); ok && log.BeginWrite(n) {
		caller.IO.Delayed(telemetry.StageQueue)
	}
	fs.changeMu.Lock()
}

// claimForWrite is like lockForWrite, and also claims the file. After an error, it holds no lock.
func (fs *FS) claimForWrite(caller *Caller, ino meta.Ino, off uint64, n int) error {
	for fs.lockForWrite(caller, ino, off, n); fs.claimWaits(ino); fs.lockForWrite(caller, ino, off, n) {
		fs.unlockAfterWrite(n) // a waiting write must not occupy the log's window
		fs.changeMu.Lock()
		err := fs.claim(ino)
		if fs.changeMu.Unlock(); err != nil {
			return err
		}
	}
	return nil
}

func (fs *FS) unlockAfterWrite(n int) {
	fs.changeMu.Unlock()
	if log, ok := fs.cfg.Log.(writeWindow); ok {
		log.EndWrite(n)
	}
}

// HoldWrites makes Admit block until release is called. release must be called exactly once, and
// only one hold may be active at a time. Reads, fsync and operations that were already admitted
// continue.
func (fs *FS) HoldWrites() (release func()) {
	held := make(chan struct{})
	fs.held.Store(&held)
	return func() {
		fs.held.Store(nil)
		close(held)
	}
}

// applied removes records from the overlay. The log calls it once the store contains them.
func (fs *FS) applied(records []*record.Record) {
	fs.lock()
	defer fs.unlock()
	fs.appliedBatches.Add(1)
	for _, r := range records {
		if r.Name.Epoch == fs.cfg.Epoch && r.Name.Incarnation == fs.cfg.Incarnation {
			fs.view.over.drop(r)
		}
	}
}

// AnswerWritten records that the response to a request has reached the kernel, so the request will
// not be re-sent.
func (fs *FS) AnswerWritten(unique uint64) {
	fs.delivered.add(unique)
}

// FirstAnswer returns the saved response of a re-sent request, if the request already modified the
// volume.
func (fs *FS) FirstAnswer(unique uint64) ([]byte, bool) {
	return fs.cfg.State.Answer(fs.cfg.Session, unique)
}

// Statfs holds the limits and usage that statfs(2) and the volume status report.
type Statfs struct {
	Size, Used    uint64 // in bytes
	Avail         uint64 // writable bytes: the unused part of Size, capped by the disks' free space
	Inodes, Files uint64
}

// Statfs returns the volume's limits and usage. The caller must not hold any lock.
func (fs *FS) Statfs() Statfs {
	free := int64(math.MaxInt64)
	if fs.cfg.Free != nil {
		free = fs.cfg.Free()
	}
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	s := Statfs{Size: fs.cfg.Size, Used: fs.used(), Inodes: fs.cfg.Inodes, Files: fs.counters.Inodes}
	s.Avail = min(s.Size-min(s.Used, s.Size), uint64(max(free, 0)))
	return s
}

// Used returns the number of bytes that hold data or are reserved. It does no disk I/O.
func (fs *FS) Used() uint64 {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return fs.used()
}

// Close stops background work. It does not make changes durable; use Sync for that.
func (fs *FS) Close() {
	fs.reaper.closing.Store(true)
	fs.stop()
	fs.reaper.close()
}
