package session

import (
	"math"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// With FUSE_ASYNC_DIO, the kernel queues direct reads and writes without waiting for each reply. It
// then leaves four tasks to the file system:
//
//  1. A short write is reported as EIO, so a write that does not fit must fail as a whole.
//  2. No FSYNC follows an asynchronous write with O_DSYNC, so its reply must wait for a quorum.
//  3. The file's attributes are invalidated only when the write is queued. A concurrent stat would
//     cache the old ones.
//  4. The same holds for the page cache. A concurrent buffered read would cache the old data.

// asyncWrite describes the current request if it is a direct write to a file with FUSE_ASYNC_DIO.
// Otherwise, its range is empty.
type asyncWrite struct {
	pages
	dsync bool
}

// asyncDirect reports whether the kernel queues direct I/O on this connection.
func (s *Session) asyncDirect() bool { return s.flags&fuse.CAP_ASYNC_DIO != 0 }

// noteWrite sets w.async and w.caller for a WRITE request, and reports whether it is an asyncWrite.
// Only direct writes have a lock owner.
func (w *worker) noteWrite(in *fuse.WriteIn) bool {
	if in.WriteFlags&fuse.WRITE_LOCKOWNER == 0 {
		return false
	}
	// No FSYNC follows an uncached write either (uncached.go).
	w.async.dsync = in.Flags&syscall.O_DSYNC != 0 && (w.s.asyncDirect() || w.s.directWrites())
	if !w.s.asyncDirect() {
		return false
	}
	w.async.pages = pages{node: in.NodeId, from: in.Offset, to: in.Offset + uint64(in.Size)}
	w.caller.Whole = true
	return true
}

// dropStalePages removes from the page cache what buffered reads may have loaded before the current
// write was executed.
func (w *worker) dropStalePages() {
	node := w.async.node
	read, overlaps := w.s.bufferedReads.overlap(w.async.pages)
	if !overlaps || !w.caller.Changed {
		return
	}
	w.beforeReply = func() bool {
		// The reads that have locked the pages may be queued behind more writes than can be set
		// aside, so the wait needs the timeout of maybeOwn.
		if !w.s.writeBack(pages{node: node, from: read.from, to: read.to, maybeOwn: true}) {
			return false
		}
		w.s.bufferedReads.dropped(node, read)
		return true
	}
}

// maxBufferedFiles limits the number of files in bufferedReads.
const maxBufferedFiles = 4096

// bufferedReads tracks the part of each file that the kernel has read into its page cache since
// the last dropStalePages. A file that is used only with O_DIRECT never needs an invalidation.
type bufferedReads struct {
	mu    sync.Mutex
	files map[uint64]readRange
	count uint64 // number of reads so far
	// unknown means that a file without an entry may have any page cached. It is set after a
	// takeover, and after files overflowed.
	unknown bool
}

// readRange is the smallest range that covers the buffered reads of a file.
type readRange struct {
	from, to uint64
	last     uint64 // bufferedReads.count at the latest of those reads
}

// add records a read. It must be called before the read is executed.
func (b *bufferedReads) add(p pages) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.of(p.node); r.from < r.to {
		p.from, p.to = min(p.from, r.from), max(p.to, r.to)
	}
	b.count++
	b.put(p.node, readRange{p.from, p.to, b.count})
}

// overlap returns the range of a file's reads, and whether it overlaps p.
func (b *bufferedReads) overlap(p pages) (readRange, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.of(p.node)
	return r, r.from < p.to && p.from < r.to
}

// dropped records that the kernel has dropped the range that overlap returned. The range remains
// tracked if the file was read in the meantime.
func (b *bufferedReads) dropped(node uint64, r readRange) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.of(node) == r {
		b.put(node, readRange{})
	}
}

func (b *bufferedReads) of(node uint64) readRange {
	r, ok := b.files[node]
	if !ok && b.unknown {
		return readRange{to: math.MaxInt64}
	}
	return r
}

func (b *bufferedReads) put(node uint64, r readRange) {
	if _, ok := b.files[node]; !ok && len(b.files) >= maxBufferedFiles {
		b.files, b.unknown = nil, true
	}
	if b.files == nil {
		b.files = map[uint64]readRange{}
	}
	b.files[node] = r
}
