package session

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/telemetry"
)

// With Config.PipelineWrites, a sole client uses write-behind (writebehind.go) for all writes, and so behaves
// like a local mount:
//
//  1. An fsync, and any change that is not written behind, first waits for the writes that have returned. The
//     volume thus remains a prefix of its history.
//  2. A read waits only for the writes that it overlaps, and a stat for those of its file.
//  3. An fsync covers all files. A write that fails after it has returned is therefore final for the mount,
//     like a failed commit: every later change and fsync fails.
//  4. The request file ends with the pod. A close therefore waits for the writes of its file, and a session
//     that stops waits for all writes.

// drainTimeout limits the wait of a session that stops. A successor sends the remaining writes.
const drainTimeout = 4 * time.Second

// freeSpace is what a sole client knows about the free space of its volume.
type freeSpace struct {
	mu         sync.Mutex
	ampleAt    time.Time // when the latest write that found ample space was started
	outdatedAt time.Time // the reports of writes that were started earlier do not count
	allocating int       // number of requests in flight that can use any amount of space
}

func (f *freeSpace) ample() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.allocating == 0 && f.ampleAt.After(f.outdatedAt) && time.Since(f.ampleAt) < reportTime
}

// report records the reply to a write.
func (f *freeSpace) report(started time.Time, reply *remote.Reply) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if reply.Errno != 0 || reply.Limit < ampleSpace {
		f.outdatedAt = time.Now()
	} else if started.After(f.ampleAt) {
		f.ampleAt = started
	}
}

func (f *freeSpace) addAllocating(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.allocating, f.outdatedAt = f.allocating+n, time.Now()
}

// useSole prepares a session, before it has workers, to serve the mount of a sole client. Even without
// Config.PipelineWrites, it may have to complete the writes of a predecessor.
func (s *Session) useSole() {
	s.cfg.RestartError, s.behind = remote.ErrClosed, newWriteBehind(s.cfg.Sole.Client())
	s.cfg.Sole.Intercept(s.forwardInOrder)
}

// pipeline starts the current write without waiting for it, if that is allowed.
func (w *worker) pipeline(in *fuse.WriteIn, ino meta.Ino, data []byte) (started bool, err error) {
	s := w.s
	if !s.cfg.PipelineWrites || s.requests.file == nil || w.resent || in.Flags&syscall.O_DSYNC != 0 ||
		in.WriteFlags&writeCache != 0 || in.Offset+uint64(len(data)) > cachefs.MaxFileSize {
		return false, nil
	}
	s.behind.starting.Lock()
	defer s.behind.starting.Unlock()
	if !s.space.ample() || s.lostWrite() != nil {
		return false, nil
	}
	q := &remote.Request{Data: data, Ino: ino, Offset: in.Offset, Flags: remote.WriteReportSpace}
	if in.WriteFlags&writeKillSuidgid != 0 {
		q.Flags |= remote.WriteKillSetID
	}
	began := time.Now()
	err = w.writeBehind(q, 0, func(reply *remote.Reply) { s.space.report(began, reply) })
	w.caller.Changed = err == nil
	return true, err
}

// forwardInOrder sends a request of a sole client, after the writes that it depends on.
func (s *Session) forwardInOrder(q *remote.Request) (remote.Reply, error) {
	b := s.behind
	switch {
	case q.Op.Changes():
		return s.forwardChange(q)
	case q.Op == remote.OpRead:
		ofFile := b.newest(q.Ino, 0, math.MaxUint64)
		b.newest(q.Ino, q.Offset, q.Offset+q.Length).await()
		// Any write to the file may move its end.
		if reply, err := b.client.Do(q); ofFile == nil || err != nil || uint64(len(reply.Data)) == q.Length {
			return reply, err
		}
		ofFile.await()
	case q.Op == remote.OpLookup || q.Op == remote.OpReadDir || q.Op == remote.OpStatfs:
		b.await()
	case q.Op != remote.OpGetXattr:
		b.newest(q.Ino, 0, math.MaxUint64).await()
	}
	return b.client.Do(q)
}

func (s *Session) forwardChange(q *remote.Request) (remote.Reply, error) {
	if q.Op == remote.OpFallocate || q.Op == remote.OpCopyRange {
		s.behind.starting.Lock() // a write that has found ample space is pending after this
		s.space.addAllocating(1)
		s.behind.starting.Unlock()
		defer s.space.addAllocating(-1)
	}
	if err := s.awaitWrites(); err != nil {
		return remote.Reply{}, err
	} else if q.Op != remote.OpWrite || !s.cfg.PipelineWrites {
		return s.behind.client.Do(q)
	}
	q.Flags |= remote.WriteReportSpace
	began := time.Now()
	reply, err := s.behind.client.Do(q)
	s.space.report(began, &reply)
	return reply, err
}

// awaitWrites returns nil once all writes that have returned are durable.
func (s *Session) awaitWrites() error {
	s.behind.await()
	return cmp.Or(s.behind.clientError(), s.lostWrite())
}

// syncSole serves the fsync of a sole client.
func (w *worker) syncSole() error {
	if w.s.behind.hasPending() {
		defer w.caller.IO.Delayed(telemetry.StageRemote)
	}
	return w.s.awaitWrites()
}

// ErrWriteLost means that a pipelined write has failed after it had returned.
var ErrWriteLost = errors.New("a write failed after it had returned, so the mount accepts no more changes")

// lostWrite implements rule 3.
func (s *Session) lostWrite() error {
	if cause := s.behind.failure(0, 0); cause != nil {
		return fmt.Errorf("%w: %w (%w); fix: remove the cause, and restart the pod", syscall.EIO, ErrWriteLost, cause)
	}
	return nil
}

// closeFile implements rule 4 for a close.
func (s *Session) closeFile(ino meta.Ino) error {
	err := s.behind.flush(ino, 0)
	return cmp.Or(s.behind.clientError(), err)
}

// drainWrites implements rule 4 for Stop.
func (s *Session) drainWrites() {
	defer time.AfterFunc(drainTimeout, func() {
		s.cfg.Logger.Error("stopping with unsynced writes that have not reached a quorum; they are lost unless another "+
			"sidecar takes over this mount", "volume", s.cfg.Volume, "waited", drainTimeout)
		s.cfg.Sole.Close()
	}).Stop()
	s.space.addAllocating(1)
	s.behind.starting.Lock()
	defer s.behind.starting.Unlock()
	s.behind.await()
}
