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
	"github.com/remora-storage/remora/telemetry"
)

// Log is the volume's log as its one writer sees it.
type Log interface {
	// Append writes the next record to the local journal and returns before it is synced. Records come in the order of their seq,
	// one call at a time. The record and what it points to belong to the log from now on and are never changed.
	// An error means that the record is not in the log and never will be.
	// span is the request that asked for it.
	Append(r *record.Record, span telemetry.SpanRef) error
	// OnApplied names who is told, in order, which records the state has from now on.
	OnApplied(applied func([]*record.Record))
	// Admit waits while too much is not accepted or not applied yet. The caller holds no lock.
	Admit() error
	// Room is asked before an operation that makes the volume larger by about n bytes: ENOSPC if the disk has no room for it. It waits
	// while space that was freed is on its way back. The caller holds no lock.
	Room(n int64) error
	// Wait returns when every record up to seq is accepted, or an error if that cannot happen any more.
	Wait(ctx context.Context, seq record.Seq) (telemetry.SpanRef, error)
}

// State is where accepted records end up: a replica's store.
type State interface {
	Get(key []byte) ([]byte, bool, error)
	Scan(lower, upper []byte, visit func(key, value []byte) error) error
	Locate(blob record.BlobID, first, count uint32) (store.Extent, error)
	Read(e store.Extent, dst []byte) error
	Answer(session, unique uint64) ([]byte, bool)
}

// Source is where content is found that the state lacks: peers, later the bucket.
type Source interface {
	// Fetch brings the state blocks [first, first+n) of a chunk that are absent from it or bad, or an error that says why nobody has
	// them. It may bring more of the chunk. With nil there is reason to look again. The caller holds no lock.
	Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) error
}

// Limits of the format.
const (
	MaxFileSize = 16 << 40 // bytes
	MaxName     = 255      // bytes
	MaxSymlink  = 4095
	MaxLinks    = 65000
	MaxXattr    = 64 << 10
	InlineMax   = 2048 // bytes of a file that are kept in the metadata
)

// Config of a file system.
type Config struct {
	Log         Log
	State       State
	Source      Source     // nil: what the state lacks is damage
	Keys        *seal.Keys // nil: sealing is off
	Epoch       record.Epoch
	Incarnation record.Incarnation
	Session     uint64           // of the FUSE connection
	NewSession  bool             // the kernel knows nothing yet: no file of an earlier process is open
	Size        uint64           // limit of content, bytes
	Free        func() int64     // about how many bytes more the disks below may take, for statfs; nil: as many as Size allows
	Inodes      uint64           // limit of files and directories; 0 means one for each 4 KiB of Size
	Now         func() time.Time // the clock
	RetryAfter  time.Duration    // until what found no space in the background is tried again; 0 means 1 s
	Logger      *slog.Logger
}

// Unknown is the UID and the GID of a caller whom the kernel does not name. Where mounts may map IDs (Linux 6.12), it names those who make
// something, and nobody else. Who may not keep a file's set-ID bits is then its business: before a change of content it asks for an empty
// SetAttr with KillSuidGid.
const Unknown = 1<<32 - 1

// Caller is who asks for an operation.
type Caller struct {
	Unique   uint64        // of the request, without bit 63; 0 if nobody waits for an answer
	UID, GID uint32        // or Unknown
	IO       *telemetry.IO // its span; may be nil
	Changed  bool          // set when the operation made a record: AnswerWritten is due
	Demoted  bool          // set when the operation took set-ID bits away: the kernel may not have noticed
	// Stored: a write of what a program stored to a shared map. The kernel forgets such content when it is refused, and tells nobody or only
	// whoever calls msync next, so it may pass the volume's limit.
	Stored bool
}

// losesSetID tells whether set-ID bits go when the caller changes a file in a way of which the kernel does not say whether they do.
func (c *Caller) losesSetID() bool { return c.UID != 0 && c.UID != Unknown }

// FS is the file system of one volume.
type FS struct {
	cfg Config

	mu       sync.RWMutex
	seq      record.Seq // of the newest record
	nonces   uint16     // that attempts at the next record have used up
	counters meta.Counters
	view     view
	edges    edges
	// unfinished are files with chunks behind their end: the rest of a truncation found no space on the disk.
	unfinished   map[meta.Ino]bool
	highWater    map[record.BlobID]uint32 // of blobs that this process made: behind the last block that was ever written
	reservations map[meta.Ino]reservation
	unwritten    int64 // blocks that were promised and have no content

	// Each of the following parts has its own lock.
	cachedHoles cachedHoles
	lostWrites  lostWrites
	tailPages   tailPages
	mappedFiles mappedFiles
	delivered   deliveredResponses
	reaper      *reaper

	fetches context.Context // of calls of the Source: requests have none, and Close ends them
	stop    context.CancelFunc

	held atomic.Pointer[chan struct{}] // see HoldWrites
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

// Open opens the file system whose Owner record has just been accepted and applied. With format, a volume without a root directory
// gets one. Orphans of other sessions are removed.
func Open(ctx context.Context, cfg Config, format bool) (*FS, error) {
	if cfg.Inodes == 0 {
		cfg.Inodes = max(cfg.Size/record.BlockSize, 1024)
	}
	if cfg.RetryAfter == 0 {
		cfg.RetryAfter = time.Second
	}
	fs := unopened(cfg)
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
	if !cfg.NewSession { // another process has answered the kernel, of files up to here
		fs.tailPages.inheritedBelow, fs.cachedHoles.below = meta.Ino(fs.counters.NextIno), meta.Ino(fs.counters.NextIno)
	}
	if cfg.Source != nil {
		fs.counters.NextBlob = max(fs.counters.NextBlob, FirstBlob(cfg.Epoch))
	}
	if err := fs.loadReservations(); err != nil {
		return nil, err
	}
	if err := fs.finishOrphans(); err != nil {
		return nil, err
	}
	fs.reaper.workers.Go(fs.reaper.run)
	return fs, nil
}

func unopened(cfg Config) *FS {
	fs := &FS{
		cfg:          cfg,
		view:         view{state: cfg.State, over: newOverlay(), cache: newMetaCache()},
		unfinished:   map[meta.Ino]bool{},
		highWater:    map[record.BlobID]uint32{},
		reservations: map[meta.Ino]reservation{},
		cachedHoles:  cachedHoles{holes: map[meta.Ino]span{}},
		lostWrites:   lostWrites{files: map[meta.Ino]bool{}},
		tailPages:    tailPages{extended: map[meta.Ino]span{}},
		mappedFiles:  mappedFiles{files: map[meta.Ino]mappedFile{}},
	}
	fs.reaper = newReaper(fs)
	return fs
}

// FirstBlob is the first blob ID that an owner gives in an epoch, of a volume of several replicas. One of an earlier epoch that was fenced may
// have given IDs that never counted, and replicas may have its content in their arenas: nobody gives them again.
func FirstBlob(e record.Epoch) uint64 { return uint64(e) << 32 }

func (fs *FS) format(ctx context.Context) error {
	fs.mu.Lock()
	now := meta.TimeOf(fs.cfg.Now())
	// 0777, as an emptyDir that the kubelet makes: the volume replaces one.
	root := meta.Inode{Mode: syscall.S_IFDIR | 0o777, Nlink: 2, Parent: meta.Root, Atime: now, Mtime: now, Ctime: now, Btime: now}
	c := fs.begin(&Caller{})
	c.counters = meta.Counters{NextIno: uint64(meta.Root) + 1, NextBlob: 1, NextCookie: 3, Inodes: 1}
	c.setInode(meta.Root, root)
	err := c.commit(nil)
	fs.mu.Unlock()
	if err != nil {
		return err
	}
	return fs.Sync(ctx, &Caller{})
}

// Sync returns when everything that was answered before is accepted: fsync(2), of a file as of a directory.
func (fs *FS) Sync(ctx context.Context, c *Caller) error {
	fs.mu.RLock()
	seq := fs.seq
	fs.mu.RUnlock()
	start := telemetry.Now()
	commit, err := fs.cfg.Log.Wait(ctx, seq)
	c.IO.Committed(start, uint64(seq), commit)
	return err
}

// Admit waits while the log has more in hand than it may. It is called before an operation that changes something.
func (fs *FS) Admit() error {
	if held := fs.held.Load(); held != nil {
		<-*held
	}
	return fs.cfg.Log.Admit()
}

// throttler is a Log with flow control.
type throttler interface{ Throttle() (waited bool) }

// Throttle waits while the log paces changes for a replica that lags, and records the wait in the
// trace. It is called before Admit.
func (fs *FS) Throttle(io *telemetry.IO) {
	if log, ok := fs.cfg.Log.(throttler); ok && log.Throttle() {
		io.Throttled()
	}
}

// HoldWrites has Admit wait until release is called, once; one hold at a time. Reads, fsync and operations
// that are admitted already go on.
func (fs *FS) HoldWrites() (release func()) {
	held := make(chan struct{})
	fs.held.Store(&held)
	return func() {
		fs.held.Store(nil)
		close(held)
	}
}

// applied is called by the log when the store has the records: the overlay drops them.
func (fs *FS) applied(records []*record.Record) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, r := range records {
		if r.Name.Epoch == fs.cfg.Epoch && r.Name.Incarnation == fs.cfg.Incarnation {
			fs.view.over.drop(r)
		}
	}
}

// AnswerWritten is called when the answer of a request has reached the kernel: it will not be re-sent.
func (fs *FS) AnswerWritten(unique uint64) {
	fs.delivered.add(unique)
}

// FirstAnswer is what a re-sent request was answered the first time, if it changed something then.
func (fs *FS) FirstAnswer(unique uint64) ([]byte, bool) {
	return fs.cfg.State.Answer(fs.cfg.Session, unique)
}

// Statfs is what statfs(2) and status show.
type Statfs struct {
	Size, Used    uint64 // bytes
	Avail         uint64 // bytes that may be written: what is left of Size, or of the disks below if that is less
	Inodes, Files uint64
}

// Statfs returns limits and use. The caller holds no lock.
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

// Used is how many bytes of content there are, and were promised. It asks no disk.
func (fs *FS) Used() uint64 {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return fs.used()
}

// Close stops what runs in the background. It makes nothing durable: Sync does.
func (fs *FS) Close() {
	fs.reaper.closing.Store(true)
	fs.stop()
	fs.reaper.close()
}
