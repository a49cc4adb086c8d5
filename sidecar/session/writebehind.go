package session

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/sidecar/remote"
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
	starting sync.Mutex // held while a write is saved and started

	mu      sync.Mutex
	streams map[meta.Ino]*stream
	pending map[meta.Ino]int // number of writes without a reply from the owner
	last    chan struct{}    // closed when the latest write and all earlier ones have ended; may be nil
	failed  []savedWrite     // at most one for each handle
}

// stream is the latest run of consecutive writes to a file.
type stream struct {
	handle, from, to uint64
	ampleAt          time.Time // when the owner last reported ample space; zero if it has reported less since
}

func newWriteBehind() *writeBehind {
	return &writeBehind{streams: map[meta.Ino]*stream{}, pending: map[meta.Ino]int{}}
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

// await returns when all writes that were started have ended.
func (b *writeBehind) await() {
	b.mu.Lock()
	last := b.last
	b.mu.Unlock()
	if last != nil {
		<-last
	}
}

func (b *writeBehind) isPending(ino meta.Ino) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pending[ino] > 0
}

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

func (b *writeBehind) failure(ino meta.Ino, handle uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range b.failed {
		if w.Ino == ino && (handle == 0 || w.Handle == handle) {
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
func (b *writeBehind) begin(ino meta.Ino) (end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	earlier, done := b.last, make(chan struct{})
	b.last = done
	b.pending[ino]++
	return func() {
		if earlier != nil {
			<-earlier
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.pending[ino]--; b.pending[ino] == 0 {
			delete(b.pending, ino)
		}
		close(done)
	}
}

// extendStream is writeBehind.extend for the writes that may be part of a stream. A resent one may have been
// saved already.
func (r remoteWorker) extendStream(in *fuse.WriteIn) (_ *stream, behind bool) {
	const waits = syscall.O_APPEND | syscall.O_DIRECT | syscall.O_DSYNC
	if r.w.s.requests.file == nil || r.w.resent || in.Flags&waits != 0 || in.WriteFlags&writeCache != 0 {
		return nil, false
	}
	return r.w.s.remote.behind.extend(in)
}

// writeBehind saves and starts the current write.
func (r remoteWorker) writeBehind(q *remote.Request, handle uint64, from *stream) error {
	w, s := r.w, r.w.s
	s.remote.ahead.drop()
	s.remote.behind.starting.Lock()
	defer s.remote.behind.starting.Unlock()
	saved := savedWrite{savedHeader: savedHeader{Size: uint32(len(q.Data)), Tag: savedTag, Unique: w.caller.Unique, Ino: q.Ino,
		Handle: handle, Offset: q.Offset, UID: w.caller.UID, GID: w.caller.GID, Flags: q.Flags}}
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
			s.remote.client.Delivered(saved.Unique)
		}
	}
	committed := w.afterReply
	return s.startWrite(saved, request, func(reply *remote.Reply) {
		buffer.Release()
		if s.remote.behind.report(from, reply); reply.Saved {
			committed()
		}
	})
}

// startWrite sends a saved write in the background. ended is called when the owner has replied, and a
// successor would not send the write again.
func (s *Session) startWrite(w savedWrite, q *remote.Request, ended func(*remote.Reply)) error {
	pending, err := s.remote.client.StartWrite(q)
	if err != nil {
		return err
	}
	end := s.remote.behind.begin(w.Ino)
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
	if w.Errno == 0 {
		return s.requests.empty(w.slot)
	}
	go s.writeBack(wholeFile(w.Ino)) // ends when the kernel has dropped the data that the volume does not have
	if !s.remote.behind.fail(w) {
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
			s.remote.behind.fail(w)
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

// flushWrites is writeBehind.flush for the current request. Writes that were pending when the client ended have
// no reply, so the request is then left to a successor, or fails.
func (r remoteWorker) flushWrites(ino meta.Ino, handle uint64) error {
	m := r.w.s.remote
	err := m.behind.flush(ino, handle)
	if ended := m.client.Err(); errors.Is(ended, remote.ErrClosed) || errors.Is(ended, remote.ErrFenced) {
		return ended
	}
	return err
}
