package session

import (
	"bytes"
	"slices"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/meta"
)

// The kernel of a shared mount drops a file's pages whenever it sees a new mtime, without the inode lock.
// It can thus drop a page that a buffered write has just changed, and the READ that loads the page again can
// overtake the WRITE. The page is then stale, and its writeback would undo the write. Therefore:
//
//  1. During a buffered write, each writeback of the same bytes gets the data of the write.
//  2. Before the reply, the kernel must drop the pages that were read during the write. Other pages must
//     stay, because the write may have locked them.
//  3. A write that bypasses the page cache also leaves those pages stale that were read just before its request.
//     If the file may be mapped, the kernel must therefore drop all of the write's pages.
//  4. With Config.DirectWrites, such a write also needs step 3 of uncached.go.
//
// Rule 1 does not apply to an append, whose offset the owner chooses. The kernel writes back nothing beyond its size.

// maxRecentReads is the number of completed reads that are remembered for a write whose worker is delayed.
const maxRecentReads = 64

// overtakingReads finds the reads that run during a write.
type overtakingReads struct {
	mu       sync.Mutex
	inFlight []*access
	recent   [maxRecentReads]access
	next     int // index in recent
	writes   []*access
}

// access is a READ or a WRITE.
type access struct {
	pages
	unique uint64  // increases in the order in which the kernel queues requests
	stale  []pages // the parts of a write that were read during it
}

func (a *access) readDuring(read *access) {
	if from, to := max(a.from, read.from), min(a.to, read.to); a.node == read.node && from < to {
		a.stale = append(a.stale, pages{node: a.node, from: from, to: to, maybeOwn: true})
	}
}

func (o *overtakingReads) beginRead(read *access) (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.inFlight = append(o.inFlight, read)
	for _, write := range o.writes {
		write.readDuring(read)
	}
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.inFlight = slices.DeleteFunc(o.inFlight, func(a *access) bool { return a == read })
		o.recent[o.next], o.next = *read, (o.next+1)%maxRecentReads
	}
}

// beginWrite records a write. The caller calls end when later reads are certain to see the write.
func (o *overtakingReads) beginWrite(write *access) (end func() (stale []pages)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writes = append(o.writes, write)
	for _, read := range o.inFlight {
		write.readDuring(read)
	}
	for i := range o.recent {
		if o.recent[i].unique > write.unique {
			write.readDuring(&o.recent[i])
		}
	}
	return func() []pages {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.writes = slices.DeleteFunc(o.writes, func(a *access) bool { return a == write })
		return write.stale
	}
}

func (r remoteWorker) access(node, off uint64, n int) *access {
	return &access{node: node, from: off, to: off + uint64(n), unique: r.w.caller.Unique}
}

// protectWrite implements the rules for the current request, until end is called with the number of bytes written.
func (r remoteWorker) protectWrite(in *fuse.WriteIn, data []byte) (end func(written uint32)) {
	s, ino := r.w.s, meta.Ino(in.NodeId)
	uncached, appends := in.WriteFlags&fuse.WRITE_LOCKOWNER != 0, in.Flags&syscall.O_APPEND != 0
	if appends && !uncached {
		return func(uint32) {}
	}
	keep := func(data []byte) (release func()) {
		if appends {
			return func() {}
		}
		return s.remote.mapped.KeepWritten(ino, in.Offset, data)
	}
	overtaken := s.remote.overtaking.beginWrite(r.access(in.NodeId, in.Offset, len(data)))
	release := keep(data)
	return func(n uint32) {
		stale, written := overtaken(), pages{node: in.NodeId, from: in.Offset, to: in.Offset + uint64(n), maybeOwn: true}
		paged, size := r.inodes.paging(ino)
		mapped := uncached && n > 0 && paged && s.remote.client.MayHoldLocks(ino)
		if mapped {
			stale = []pages{written}
		}
		if len(stale) == 0 {
			release()
			return
		}
		release = keep(bytes.Clone(data)) // the worker may lend the request's buffer while it waits for the kernel
		r.w.dropKept(fuse.OK, stale, release)
		if mapped && s.directWrites() && written.to > size {
			drop, raise := r.w.beforeReply, storeByte(written.node, written.to-1, data[n-1])
			r.w.beforeReply = func() bool {
				if !s.writeBack(written) {
					return false
				}
				_, serving := s.notifyAndWait(raise, noLimit)
				return serving && drop()
			}
		}
	}
}

// paging reports whether the kernel may have cached pages of a file, and returns the size that it was last given.
func (t *remoteInodes) paging(ino meta.Ino) (paged bool, size uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.entry(ino)
	return in.paged, in.size
}
