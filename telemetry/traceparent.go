package telemetry

import (
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// TraceparentXattr is the extended attribute by which a thread names the span that it works for.
const TraceparentXattr = "remora.traceparent"

const (
	parentLasts      = int64(10 * time.Second)
	maxParents       = 4096
	sampledPerSecond = 100 // requests of a volume that are kept because their caller's trace is
)

// parents are the spans of an application, by the thread that works for each. They are in memory only.
type parents struct {
	until   atomic.Int64 // when the newest ends: after that, no request takes the lock
	sampled quota

	mu       sync.Mutex
	byThread map[uint32]parent
	sweeps   quota
}

type parent struct {
	ref     SpanRef
	sampled bool
	until   int64
}

// SetTraceparent makes the thread's requests of the next 10 s children of the span that a W3C traceparent
// names; an empty one ends that. It returns EINVAL for a malformed one, EOPNOTSUPP where the kernel does not
// name threads, and EBUSY where too many have one. After an error the thread has no parent.
func (v *VolumeRecorder) SetTraceparent(thread uint32, traceparent string) error {
	if v == nil || thread == 0 {
		return syscall.EOPNOTSUPP
	}
	p, now := &v.parents, v.r.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byThread, thread)
	if traceparent == "" {
		return nil
	}
	ref, sampled, ok := parseTraceparent(traceparent)
	if !ok {
		return syscall.EINVAL
	}
	if len(p.byThread) == maxParents && p.sweeps.take(now, 1) {
		maps.DeleteFunc(p.byThread, func(_ uint32, old parent) bool { return old.until <= now })
	}
	if len(p.byThread) == maxParents {
		return syscall.EBUSY
	}
	if p.byThread == nil {
		p.byThread = map[uint32]parent{}
	}
	p.byThread[thread] = parent{ref, sampled, now + parentLasts}
	p.until.Store(now + parentLasts)
	return nil
}

// adopt moves a request into the trace of its thread, if that has one, and tells whether it is sampled.
func (p *parents) adopt(rec *record) (sampled bool) {
	p.mu.Lock()
	found, ok := p.byThread[rec.caller]
	p.mu.Unlock()
	if !ok || found.until <= rec.start {
		return false
	}
	rec.ref.traceHi, rec.ref.traceLo, rec.parent = found.ref.traceHi, found.ref.traceLo, found.ref.span
	return found.sampled
}

// LeaveTrace takes a request out of its caller's trace: the one that names the next span is no part of the last.
func (io *IO) LeaveTrace() {
	if io != nil {
		io.rec.ref, io.rec.parent, io.sampled = io.v.r.ids.next(), 0, false
	}
}
