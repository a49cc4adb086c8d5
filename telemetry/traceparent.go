package telemetry

import (
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// TraceparentXattr is the extended attribute that an application thread sets to make its I/O part
// of one of its own spans.
const TraceparentXattr = "remora.traceparent"

const (
	parentTTL        = int64(10 * time.Second)
	maxParents       = 4096
	sampledPerSecond = 100 // limit per volume on requests kept because the caller's trace is sampled
)

// parents maps application threads to their current parent spans. It is not persisted.
type parents struct {
	until   atomic.Int64 // expiry of the newest parent; later requests skip the lock
	sampled quota

	mu       sync.Mutex
	byCaller map[caller]parent
	sweeps   quota
}

// caller identifies an application thread. The kernel does not report threads outside the PID
// namespace in which the mount was created, which is the case in a cluster. The caller is then
// identified by the inode that it accesses.
type caller struct {
	thread uint32
	inode  uint64
}

func callerOf(thread uint32, inode uint64) caller {
	if thread != 0 {
		return caller{thread: thread}
	}
	return caller{inode: inode}
}

type parent struct {
	ref     SpanRef
	sampled bool
	until   int64
}

// SetTraceparent makes the thread's requests during the next 10 s children of the span in a W3C
// traceparent. An empty traceparent clears the parent. For thread 0, the parent applies to all
// requests for the inode. SetTraceparent returns EINVAL for a malformed traceparent and EBUSY if
// too many callers have a parent. After an error, the thread has no parent.
func (v *VolumeRecorder) SetTraceparent(thread uint32, inode uint64, traceparent string) error {
	if v == nil {
		return syscall.EOPNOTSUPP
	}
	p, now, who := &v.parents, v.r.now(), callerOf(thread, inode)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byCaller, who)
	if traceparent == "" {
		return nil
	}
	ref, sampled, ok := parseTraceparent(traceparent)
	if !ok {
		return syscall.EINVAL
	}
	if len(p.byCaller) == maxParents && p.sweeps.take(now, 1) {
		maps.DeleteFunc(p.byCaller, func(_ caller, old parent) bool { return old.until <= now })
	}
	if len(p.byCaller) == maxParents {
		return syscall.EBUSY
	}
	if p.byCaller == nil {
		p.byCaller = map[caller]parent{}
	}
	p.byCaller[who] = parent{ref, sampled, now + parentTTL}
	p.until.Store(now + parentTTL)
	return nil
}

// adopt moves a request into its caller's trace, if the caller has set one, and reports whether
// that trace is sampled.
func (p *parents) adopt(rec *record) (sampled bool) {
	p.mu.Lock()
	found, ok := p.byCaller[callerOf(rec.caller, rec.inode)]
	p.mu.Unlock()
	if !ok || found.until <= rec.start {
		return false
	}
	rec.ref.traceHi, rec.ref.traceLo, rec.parent = found.ref.traceHi, found.ref.traceLo, found.ref.span
	return found.sampled
}

// LeaveTrace removes a request from its caller's trace. It is used for the request that sets a new
// traceparent, which does not belong to the previous span.
func (io *IO) LeaveTrace() {
	if io != nil {
		io.rec.ref, io.rec.parent, io.sampled = io.v.r.ids.next(), 0, false
	}
}

// Parent is the span of a request, in the form in which a remote mount sends it to the volume's owner.
// The zero value refers to no span.
type Parent struct {
	TraceHi, TraceLo, Span uint64
	Sampled                bool // the application's trace is sampled
}

// AsParent returns the request's span, for Adopt in another process.
func (io *IO) AsParent() Parent {
	if io == nil {
		return Parent{}
	}
	return Parent{io.rec.ref.traceHi, io.rec.ref.traceLo, io.rec.ref.span, io.sampled}
}

// Adopt makes the request a child of p. It must be called before Ref.
func (io *IO) Adopt(p Parent) {
	if io != nil && p.Span != 0 {
		io.rec.ref.traceHi, io.rec.ref.traceLo, io.rec.parent, io.sampled = p.TraceHi, p.TraceLo, p.Span, p.Sampled
	}
}
