package session

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// A request for blocks that are only in the bucket can wait for minutes. While it waits, it holds:
//
//   - no worker of the pool, if others need one (see lend);
//   - no reply buffer after that, because a read borrows one only when its blocks have arrived;
//   - no lock, so Stop does not wait for it. The successor serves the request.

// errLeftToSuccessor means that the session stopped while the request was waiting for a fetch, a
// limit or disk space, or that the request failed with Config.RestartError.
var errLeftToSuccessor = errors.New("the request is left to the next sidecar")

// defaultInterruptAfter is the default of Config.InterruptAfter. The kernel cannot end a killed
// process before its request has a reply, but INTERRUPT does not say whether the signal is fatal.
// Many applications do not expect EINTR from a file, so they get it only during a long outage.
const defaultInterruptAfter = 10 * time.Second

// fetch waits for the blocks that the current request is missing, and reports whether a signal
// ended the wait. since is the start of the request's first wait.
func (w *worker) fetch(since time.Time) (interrupted bool) {
	s := w.s
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if interruptible(w.in.b[:w.size]) {
		earliest := since.Add(cmp.Or(s.cfg.InterruptAfter, defaultInterruptAfter))
		timer := time.AfterFunc(math.MaxInt64, cancel)
		defer timer.Stop()
		defer s.interrupts.watch(w.caller.Unique, func() { timer.Reset(time.Until(earliest)) })()
	}
	w.returnReplyBuffer()
	w.waits++
	w.bufMu.Unlock()
	s.inFlight.RUnlock()
	w.fs.Fetch(ctx, &w.caller)
	s.inFlight.RLock()
	w.bufMu.Lock()
	return ctx.Err() != nil
}

// interruptible reports whether a request may fail with EINTR. A read into the page cache may not,
// because a page fault would turn the error into SIGBUS. Only direct reads have a lock owner.
func interruptible(in []byte) bool {
	const readFlags = inHeaderSize + 20 // offset of read_flags in fuse_read_in
	return opcode(in) != opRead ||
		len(in) >= readFlags+4 && binary.LittleEndian.Uint32(in[readFlags:])&fuse.READ_LOCKOWNER != 0
}

// interrupts passes INTERRUPT requests to the requests that wait for a fetch.
type interrupts struct {
	mu sync.Mutex
	// recent is a ring of interrupted requests. The kernel sends only one INTERRUPT for a request,
	// which may arrive before the request starts to wait.
	recent   [256]uint64
	count    uint
	watchers map[uint64]func()
}

// add records that the process that waits for a request has received a signal.
func (i *interrupts) add(unique uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.recent[i.count%uint(len(i.recent))] = unique
	i.count++
	if notify := i.watchers[unique]; notify != nil {
		notify()
	}
}

// watch calls notify, which must not block, if a request has been interrupted or is interrupted
// before stop is called.
func (i *interrupts) watch(unique uint64, notify func()) (stop func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if slices.Contains(i.recent[:], unique) {
		notify()
	}
	if i.watchers == nil {
		i.watchers = map[uint64]func(){}
	}
	i.watchers[unique] = notify
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		delete(i.watchers, unique)
	}
}
