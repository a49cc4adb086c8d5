package session

import (
	"context"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

// continuationTime is how long the next part of an append is expected before the kernel is asked.
const continuationTime = 5 * time.Millisecond

// splitAppends keeps an append in one piece although it passes through the page cache. The kernel ends a request
// after a page that the write covers only in part, and does not say whether more follows. Such a request therefore
// makes the owner hold back the appends of other mounts (cachefs.UseAppending), until the file's next append, or
// until the system call has released the inode lock.
type splitAppends struct {
	mu    sync.Mutex
	byIno map[meta.Ino]*splitAppend
}

type splitAppend struct {
	ended chan struct{} // not nil once the use is being ended; guarded by splitAppends.mu
}

// beginAppend prepares the request for an append. The caller must call end once that has its reply.
func (r remoteWorker) beginAppend(in *fuse.WriteIn, q *remote.Request) (end func()) {
	s, a := r.w.s, &r.w.s.remote.appends
	a.mu.Lock()
	var ending chan struct{}
	if earlier := a.byIno[q.Ino]; earlier != nil {
		ending = earlier.ended
		delete(a.byIno, q.Ino)
	}
	a.mu.Unlock()
	if ending != nil {
		<-ending
	}
	if in.WriteFlags&fuse.WRITE_LOCKOWNER != 0 || in.Offset%s.pageSize() == 0 || (in.Offset+uint64(in.Size))%s.pageSize() != 0 {
		return func() {}
	}
	q.Flags, q.Lock.Handle = q.Flags|remote.WriteUnfinished, in.Fh
	return func() {
		split := a.add(q.Ino)
		time.AfterFunc(continuationTime, func() { s.endAppend(q.Ino, split) })
	}
}

// add returns the file's entry, which it creates if there is none.
func (a *splitAppends) add(ino meta.Ino) *splitAppend {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byIno == nil {
		a.byIno = map[meta.Ino]*splitAppend{}
	}
	if a.byIno[ino] == nil {
		a.byIno[ino] = &splitAppend{}
	}
	return a.byIno[ino]
}

// endAppend ends the use after the current system call, unless another append comes first.
func (s *Session) endAppend(ino meta.Ino, split *splitAppend) {
	a := &s.remote.appends
	a.mu.Lock()
	pending := a.byIno[ino] == split
	a.mu.Unlock()
	if !pending {
		return
	} else if _, serving := s.notifyAndWait(awaitInodeLock(uint64(ino)), noLimit); !serving {
		return
	}
	a.mu.Lock()
	if pending = a.byIno[ino] == split && split.ended == nil; pending {
		split.ended = make(chan struct{})
	}
	a.mu.Unlock()
	if !pending {
		return
	}
	s.remote.endUse(ino, cachefs.UseAppending, 0)
	a.mu.Lock()
	defer a.mu.Unlock()
	if close(split.ended); a.byIno[ino] == split {
		delete(a.byIno, ino)
	}
}

// endInheritedAppends ends the uses that an earlier sidecar may have left.
func (s *Session) endInheritedAppends(ctx context.Context) {
	if s.remote.client.AwaitOwner(ctx) != nil {
		return
	}
	for _, ino := range s.remote.client.LockedFiles() {
		s.endAppend(ino, s.remote.appends.add(ino))
	}
}
