package session

import (
	"bytes"
	"slices"
	"sync"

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

// protectWrite implements both rules for the current request, until end is called.
func (r remoteWorker) protectWrite(in *fuse.WriteIn, data []byte) (end func()) {
	m, ino := r.w.s.remote, meta.Ino(in.NodeId)
	written := m.overtaking.beginWrite(r.access(in.NodeId, in.Offset, len(data)))
	release := m.mapped.KeepWritten(ino, in.Offset, data)
	return func() {
		if stale := written(); len(stale) == 0 {
			release()
		} else { // the worker may lend the request's buffer while it waits for the kernel
			r.w.dropKept(fuse.OK, stale, m.mapped.KeepWritten(ino, in.Offset, bytes.Clone(data)))
		}
	}
}
