package session

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

// A process that streams a file to a shared volume would wait for a commit after each write. With
// write-behind, such writes return when they are on their way to the owner:
//
//  1. A stream is streamAfter bytes of consecutive writes through one file handle, without an fsync. It is
//     written behind only while the owner's latest reply reports ample free space, so ENOSPC is rarely late.
//  2. The write is saved in the request file before its reply (savedwrite.go). A successor sends it again
//     before anything else, and the owner's saved response makes it take effect once.
//  3. Any other request to the owner, and a close or an fsync of the file, first waits for the writes that
//     have returned. Other pods thus see a mount's changes in order, and all of them after an unlock.
//  4. If a write fails, so does each later write or close through its handle, and each fsync of the file,
//     until the handle is released.
const (
	streamAfter = 128 << 10
	ampleSpace  = 16 << 20 // for each client; several times what it can have in flight
	reportTime  = time.Second
)

// writeBehind is the state of a mount's write-behind.
type writeBehind struct {
	client   *remote.Client
	starting sync.Mutex // held while a write is saved and started

	mu      sync.Mutex
	streams map[meta.Ino]*stream
	pending []*pendingWrite // oldest first
	failed  []savedWrite    // at most one for each handle
}

// pendingWrite is a write that has not ended. The client's window limits their number.
type pendingWrite struct {
	ino      meta.Ino
	from, to uint64
	ended    chan struct{} // closed when this write and all earlier ones have ended
}

// await returns when the write has ended. w may be nil.
func (w *pendingWrite) await() {
	if w != nil {
		<-w.ended
	}
}

// stream is the latest run of consecutive writes to a file.
type stream struct {
	handle, from, to uint64
	ampleAt          time.Time // when the owner last reported ample space; zero if it has reported less since
}

func newWriteBehind(client *remote.Client) *writeBehind {
	return &writeBehind{client: client, streams: map[meta.Ino]*stream{}}
}

// extend records a write. It returns the write's stream if that is long enough, and whether the write may
// be written behind.
func (b *writeBehind) extend(in *fuse.WriteIn) (_ *stream, behind bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.streams[meta.Ino(in.NodeId)]
	if s == nil || s.handle != in.Fh || s.to != in.Offset {
		s = &stream{handle: in.Fh, from: in.Offset}
		b.streams[meta.Ino(in.NodeId)] = s
	}
	if s.to = in.Offset + uint64(in.Size); s.to-s.from < streamAfter {
		return nil, false
	}
	return s, time.Since(s.ampleAt) < reportTime
}

// report records the free space in the owner's reply to a write of a stream, which may be nil.
func (b *writeBehind) report(s *stream, reply *remote.Reply) {
	if s == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.ampleAt = (time.Time{}); reply.Errno == 0 && reply.Limit >= ampleSpace {
		s.ampleAt = time.Now()
	}
}

// newest returns the latest pending write to a range of a file, or to any file if ino is 0. It may be nil.
func (b *writeBehind) newest(ino meta.Ino, from, to uint64) *pendingWrite {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range slices.Backward(b.pending) {
		if ino == 0 || w.ino == ino && w.from < to && from < w.to {
			return w
		}
	}
	return nil
}

// pendingFiles returns the files that have pending writes.
func (b *writeBehind) pendingFiles() (inos []meta.Ino) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range b.pending {
		if !slices.Contains(inos, w.ino) {
			inos = append(inos, w.ino)
		}
	}
	return inos
}

// await returns when all writes that were started have ended.
func (b *writeBehind) await() { b.newest(0, 0, 0).await() }

func (b *writeBehind) hasPending() bool { return b.newest(0, 0, 0) != nil }

func (b *writeBehind) isPending(ino meta.Ino) bool { return b.newest(ino, 0, math.MaxUint64) != nil }

// flush ends a file's stream, and waits for its writes. It returns the error of any of them that went through
// the handle, or through any handle if that is 0.
func (b *writeBehind) flush(ino meta.Ino, handle uint64) error {
	if b.isPending(ino) {
		b.await()
	}
	b.mu.Lock()
	delete(b.streams, ino)
	b.mu.Unlock()
	return b.failure(ino, handle)
}

// failure returns the error of a failed write. An ino or a handle of 0 matches all.
func (b *writeBehind) failure(ino meta.Ino, handle uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range b.failed {
		if (ino == 0 || w.Ino == ino) && (handle == 0 || w.Handle == handle) {
			return syscall.Errno(w.Errno)
		}
	}
	return nil
}

// fail records a failed write, and reports whether it is the first of its handle.
func (b *writeBehind) fail(w savedWrite) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.failed, func(f savedWrite) bool { return f.Handle == w.Handle }) {
		return false
	}
	b.failed = append(b.failed, w)
	return true
}

// release forgets the failed write of a handle that was closed for the last time.
func (b *writeBehind) release(handle uint64, file *requests) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.IndexFunc(b.failed, func(w savedWrite) bool { return w.Handle == handle }); i >= 0 {
		_ = file.empty(b.failed[i].slot) // on failure, a successor reports the error again
		b.failed = slices.Delete(b.failed, i, i+1)
	}
}

// begin counts a write as pending. end must be called when it has ended, and waits for the earlier ones.
// Calls must be serialized.
func (b *writeBehind) begin(saved *savedWrite) (end func()) {
	earlier := b.newest(0, 0, 0)
	w := &pendingWrite{saved.Ino, saved.Offset, saved.Offset + uint64(saved.Size), make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pending = append(b.pending, w)
	return func() {
		earlier.await()
		b.mu.Lock()
		defer b.mu.Unlock()
		b.pending = b.pending[1:]
		close(w.ended)
	}
}

// clientError returns why the client has ended, if it has. The writes that were pending then have no reply, so a
// request that has waited for them is left to a successor, or fails.
func (b *writeBehind) clientError() error {
	if err := b.client.Err(); errors.Is(err, remote.ErrClosed) || errors.Is(err, remote.ErrFenced) {
		return err
	}
	return nil
}

// extendStream is writeBehind.extend for the writes that may be part of a stream. A resent one may have been
// saved already.
func (r remoteWorker) extendStream(in *fuse.WriteIn) (_ *stream, behind bool) {
	const waits = syscall.O_APPEND | syscall.O_DIRECT | syscall.O_DSYNC
	if r.w.s.cfg.SyncWrites || r.w.s.requests.file == nil || r.w.resent || in.Flags&waits != 0 || in.WriteFlags&writeCache != 0 {
		return nil, false
	}
	return r.w.s.behind.extend(in)
}

// writeBehind saves and starts the current write, which is part of a stream.
func (r remoteWorker) writeBehind(q *remote.Request, handle uint64, from *stream) error {
	w, s := r.w, r.w.s
	s.behind.starting.Lock()
	defer s.behind.starting.Unlock()
	return w.writeBehind(q, handle, func(reply *remote.Reply) { s.behind.report(from, reply) })
}

// writeBehind saves and starts the current write, and later passes the owner's reply to replied.
// writeBehind.starting must be held.
func (w *worker) writeBehind(q *remote.Request, handle uint64, replied func(*remote.Reply)) error {
	s := w.s
	saved := savedWrite{Size: uint32(len(q.Data)), Tag: savedTag, Unique: w.caller.Unique, Ino: q.Ino,
		Handle: handle, Offset: q.Offset, UID: w.caller.UID, GID: w.caller.GID, Flags: q.Flags}
	if err := s.requests.save(&saved, q.Data); err != nil {
		return err
	}
	data, buffer := sharedbuf.Get(len(q.Data))
	copy(data, q.Data)
	request := saved.request(data)
	request.Parent = w.caller.IO.AsParent()
	// The owner must keep its response for as long as the kernel or a successor may repeat the write.
	var steps atomic.Int32
	w.afterReply = func() {
		if steps.Add(1) == 2 {
			s.behind.client.Delivered(saved.Unique)
		}
	}
	committed := w.afterReply
	return s.startWrite(saved, request, func(reply *remote.Reply) {
		buffer.Release()
		if replied(reply); reply.Saved {
			committed()
		}
	})
}

// startWrite sends a saved write in the background. ended is called when the owner has replied, and a
// successor would not send the write again.
func (s *Session) startWrite(w savedWrite, q *remote.Request, ended func(*remote.Reply)) error {
	pending, err := s.behind.client.StartWrite(q)
	if err != nil {
		return err
	}
	end := s.behind.begin(&w)
	go func() { // ends with the reply, or when the client is closed; Stop waits for it
		defer end()
		if reply, err := pending.Wait(); err == nil && s.settle(w, &reply) == nil {
			ended(&reply)
		}
	}()
	return nil
}

// settle frees the slot of a write that has a reply, or keeps its error there.
func (s *Session) settle(w savedWrite, reply *remote.Reply) error {
	if w.Errno = reply.Errno; w.Errno == 0 && reply.Value < uint64(w.Size) {
		w.Errno = uint32(syscall.ENOSPC)
	}
	if reply.Demoted { // see worker.demote
		s.known(w.Ino)
	}
	// The file of a sole client is removed only when nothing can read it anymore.
	if w.Errno == 0 || s.cfg.Sole != nil && syscall.Errno(w.Errno) == syscall.ESTALE {
		return s.requests.empty(w.slot)
	}
	go s.writeBack(wholeFile(w.Ino)) // ends when the kernel has dropped the data that the volume does not have
	if !s.behind.fail(w) {
		return s.requests.empty(w.slot)
	}
	s.cfg.Logger.Error("a write failed after it had returned; the application gets the error at its next write, fsync or close",
		"volume", s.cfg.Volume, "inode", w.Ino, "err", syscall.Errno(w.Errno))
	return s.requests.saveHeader(&w)
}

// resumeWrites starts the writes that a predecessor has saved. The owner keeps their responses, because the
// kernel may send one of them again.
func (s *Session) resumeWrites() error {
	slices.SortFunc(s.requests.saved, func(a, b savedWrite) int { return cmp.Compare(a.Unique, b.Unique) })
	for _, w := range s.requests.saved {
		if w.Errno != 0 {
			s.behind.fail(w)
			continue
		}
		data, err := s.requests.savedData(&w)
		if err == nil {
			err = s.startWrite(w, w.request(data), func(*remote.Reply) {})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// flushWrites is writeBehind.flush for the current request.
func (r remoteWorker) flushWrites(ino meta.Ino, handle uint64) error {
	err := r.w.s.behind.flush(ino, handle)
	return cmp.Or(r.w.s.behind.clientError(), err)
}
