package journal

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/internal/diskload"
)

// Options configures a journal.
type Options struct {
	// FS must allow SyncData concurrently with WriteAt on the same file. vfs.Default and vfs.MemFS
	// do; vfs.WithDiskHealthChecks panics.
	FS           vfs.FS
	Dir          string         // created if missing; the caller must lock it against other processes
	DiskID       [16]byte       // ID of the disk directory; files with another ID are rejected
	SegmentBytes int64          // a multiple of 4096, at least 64 KiB; 0 means 16 MiB
	MaxFree      int            // segment files that Release keeps for reuse; 0 means 4, negative means none
	Arena        Arena          // verifies the content of KindPlaced frames; nil skips verification
	Load         *diskload.Disk // paces the creation of segments; may be nil
	Rand         io.Reader
	Logger       *slog.Logger // nil disables logging
}

// Arena gives recovery access to the content that KindPlaced frames reference.
type Arena interface {
	// Verify reports whether the content in the arena matches the checksums in placed.
	Verify(group, replica uint64, placed []Placement) (bool, error)
	// Harden makes verified content durable. The previous process may have crashed before syncing
	// the content, or exited because the sync failed.
	Harden(group, replica uint64, placed []Placement) error
	// Again is called when the log turns out to be shorter than what was visited. The caller must
	// discard all visited frames, because recovery visits the log again from the start.
	Again()
}

func (o Options) withDefaults() (Options, error) {
	if o.SegmentBytes == 0 {
		o.SegmentBytes = 16 << 20
	}
	if o.MaxFree == 0 {
		o.MaxFree = 4
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.FS == nil || o.Dir == "" {
		return o, errors.New("journal: Options.FS and Options.Dir are required")
	}
	if o.SegmentBytes < minSegmentBytes || o.SegmentBytes%headerPageBytes != 0 || o.SegmentBytes > 1<<40 {
		return o, fmt.Errorf("journal: Options.SegmentBytes is %d: use a multiple of %d from %d to 1 TiB",
			o.SegmentBytes, headerPageBytes, minSegmentBytes)
	}
	return o, nil
}

func (o *Options) path(name string) string     { return o.FS.PathJoin(o.Dir, name) }
func (o *Options) base(seq uint64) LSN         { return LSN(seq) * LSN(o.SegmentBytes) }
func (o *Options) firstFrame(seq uint64) LSN   { return o.base(seq) + headerPageBytes }
func (o *Options) frameLimit(seq uint64) LSN   { return o.base(seq+1) - headerPageBytes }
func (o *Options) isWhole(f vfs.FileInfo) bool { return f.Size() == o.SegmentBytes }

// Journal is the write-ahead log of a disk directory.
//
// # Writing a frame
//
//  1. Append takes j.mu, assigns the next LSN and writes the frame into the page cache of the
//     current segment. Both checksums are seeded with the segment's generation (random, new at each
//     activation) and the frame's LSN. Stale frames in a recycled file and misdirected disk writes
//     therefore never pass verification.
//  2. Sync records the end of the log, syncs every segment with unsynced frames in order, without
//     holding j.mu, and then publishes that end as synced. "Synced up to L" thus covers every byte
//     of the log below L, including headers. A failure is permanent: nothing is published and the
//     sync is never retried.
//  3. Each later frame and segment header carries the synced end that was published when it was
//     written. This value is its sync mark: every byte below a sync mark must pass verification.
//
// # Life cycle of a segment
//
//  4. Prepare creates the file for the next segment. It either zero-fills a new file under a
//     temporary name or zeroes the two header pages of a free file. It then syncs the file, renames
//     it and syncs the directory. Appending needs no further directory operation: a file with
//     zeroed headers is a segment that was never activated.
//  5. When a frame does not fit, Append activates the prepared file: it writes the header
//     (generation, end of the log, synced end) at both ends of the file and continues there. The
//     header is not synced separately. It comes first in the segment, so rule 2 covers it like a
//     frame. If the header is lost, all frames of the segment are lost, but none of them was
//     synced.
//  6. Release renames unneeded segments to *.free or removes them, lowest first, and syncs the
//     directory after each, so that no crash leaves a gap. Release stops at a segment with unsynced
//     frames, and always leaves a lowest segment whose header is synced. The lowest header must
//     therefore be valid, except in segment 1.
//
// A full disk may reject or cut short any write in steps 1, 4 and 5. The remains of rejected frames
// are durably zeroed before anything else is appended (torn.go). A rejected header is written again
// with the same prevEnd.
//
// # Recovery
//
//  7. Open first syncs the directory, so that the file names that it relies on are durable. It then
//     reads the log from the lowest segment. A segment's frames belong to the log up to the first
//     invalid frame, or up to the next header's prevEnd if that is lower. In the latter case, the
//     rest is a torn tail that an earlier recovery discarded.
//  8. Let p be the first invalid position. It is a frame, a segment header, or a KindPlaced frame
//     above the highest sync mark whose arena content fails verification. (Content is synced before
//     its frame counts as synced, see SyncTo, and is not overwritten until the frame has a durable
//     sync mark, see SyncMark.) Recovery searches everything after p for valid frames and headers.
//     If one has a sync mark above p, a synced byte has changed and Open reports corruption.
//     Otherwise, by rules 2 and 3, nothing at or above p was ever known to be synced, and the log
//     ends at p. Later frames in the same segment and all later segments are dropped: their pages
//     reached the disk before the pages at p, but they were never acknowledged.
//  9. The recovered log is made durable before the caller may act on it. The part above the highest
//     sync mark is rewritten, because a failed fsync in the previous process leaves pages that the
//     kernel considers clean but the disk does not have. Then everything is synced.
//  10. Segments after the end of the log are retired, highest first, with a directory sync after
//     each. None of them holds a sync mark above p, so a crash during this step leads to the same
//     p.
//  11. The log continues in a new segment whose prevEnd is p. It never continues at p in the same
//     segment, because a valid frame of the torn tail could directly follow a new frame and
//     reappear. The new segment's number follows the last segment that belongs to the log (the
//     lowest segment belongs to it even without frames, because of its header). If a file of that
//     name exists, its header copy and then its header are zeroed and synced, and the file is
//     reactivated in place. Its old frames lie after p until the new header is written, and from
//     then on the new generation invalidates them. Open syncs the new header before it returns,
//     which gives p a sync mark.
//
// # Limitations
//
// Corruption in the last batch, which no later sync mark covers, is indistinguishable from a torn
// tail. If commits overlap (overlap.go), that applies to all batches that were in flight together.
// The caller keeps that state short by appending a frame when commits pause.
// The journal also cannot detect that its last segment files were deleted. The replica's
// superblock and store may detect both.
type Journal struct {
	o     Options
	heads sync.Pool // pool of *[headBytes]byte for the fixed parts of bodies

	// maint is held by Prepare and Release during disk operations, which are off the write path.
	maint sync.Mutex
	free  []string // names of free files; guarded by maint

	// syncing is held by Sync during fdatasync. A waiter usually finds its frames already synced.
	syncing sync.Mutex
	spans   []span // scratch buffer of Sync

	// mu guards the fields below. It is held during writes to the page cache, so that frames are
	// written in LSN order.
	mu     sync.Mutex
	failed *FailedError
	closed bool
	segs   []*segment // all segments of the log, in ascending order
	cur    *segment   // the last of segs; nil if Open found no free space for it
	ready  *segment   // the prepared next segment, if any
	next   uint64     // number of the next segment
	dirty  []*segment // open segments that may have unsynced frames; ascending, cur is last
	end    LSN
	synced LSN
	buf    []byte // scratch buffer of Append

	// These fields are for EndBatch.
	last     repeatable
	batchEnd LSN // the result of the latest call
	filledTo LSN // the end of the log after that call

	// These fields track a write that a full disk interrupted.
	// torn is the end of partially written frames after the end of the log, or 0 if there are none.
	// Nothing is appended until zeroTorn has erased them.
	torn LSN
	// activating is set once a header of ready may be on disk. That header records the end of cur,
	// so nothing more may be appended to cur.
	activating bool

	syncMark               LSN       // highest synced end that a durable frame records
	oldestMark, newestMark markFrame // oldest non-durable and newest frame with a new sync mark
}

// markFrame describes a frame that carries a sync mark: the synced end that it records, and the
// frame's own end.
type markFrame struct{ synced, end LSN }

// Synced returns the LSN below which everything is durable.
func (j *Journal) Synced() LSN {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.synced
}

// SyncMark returns the highest synced end that a durable frame records. Recovery can prove that
// everything below this LSN was synced.
func (j *Journal) SyncMark() LSN {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.syncMark
}

// End returns an LSN between the frames that were appended so far and the next one. The next frame starts
// there, unless it does not fit into the segment or follows a call of EndBatch.
func (j *Journal) End() LSN {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.appendedEnd()
}

// Start returns the LSN at which the log starts. No frame of the log at or above this LSN has been
// released.
func (j *Journal) Start() LSN {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.segs) == 0 {
		return j.end
	}
	if s := j.segs[0]; s.prevEnd > 0 {
		return s.prevEnd
	}
	return j.segs[0].base + headerPageBytes // the journal's very first segment
}

// Close syncs the log and closes its files. It returns the error of the sync, but closes the files
// in any case. Closing a closed journal returns nil.
func (j *Journal) Close() error {
	_, err := j.Sync()
	if errors.Is(err, ErrClosed) {
		return nil
	}
	j.maint.Lock()
	defer j.maint.Unlock()
	if verr := j.zeroTorn(); err == nil && !errors.Is(verr, ErrNoSpace) {
		err = verr
	}
	j.syncing.Lock()
	defer j.syncing.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return err
	}
	j.closed = true
	if j.ready != nil {
		j.dirty = append(j.dirty, j.ready)
	}
	for _, s := range j.dirty {
		if cerr := s.file.Close(); cerr != nil && err == nil {
			err = fmt.Errorf("journal: close %s: %w", s.name, cerr)
		}
	}
	j.dirty = nil
	return err
}

// usable returns an error if the journal has failed or is closed. j.mu must be held.
func (j *Journal) usable() error {
	if j.failed != nil {
		return j.failed
	}
	if j.closed {
		return ErrClosed
	}
	return nil
}

func (j *Journal) fail(op, file string, err error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.failLocked(op, file, err)
}

// failLocked marks the journal as failed and returns its first failure. j.mu must be held.
func (j *Journal) failLocked(op, file string, err error) error {
	if j.failed == nil {
		j.failed = &FailedError{Op: op, File: file, Err: err}
		j.o.Logger.Error("journal failed", "op", op, "file", file, "err", err)
	}
	return j.failed
}
