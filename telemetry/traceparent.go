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
	parentTTL        = int64(10 * time.Second)
	maxParents       = 4096
	sampledPerSecond = 100 // requests of a volume that are kept because their caller's trace is
)

// parents are the spans of an application, by the thread that works for each. They are in memory only.
type parents struct {
	until   atomic.Int64 // when the newest ends: after that, no request takes the lock
	sampled quota

	mu       sync.Mutex
	byCaller map[caller]parent
	sweeps   quota
}

// caller is a thread. The kernel names none from outside the PID namespace in which the mount was made, as in
// a cluster: there it is whoever uses a file.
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

// SetTraceparent makes the thread's requests of the next 10 s children of the span that a W3C traceparent
// names; an empty one ends that. For thread 0 they are the requests for the inode. It returns EINVAL for a
// malformed one, and EBUSY where too many have one. After an error the thread has no parent.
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

// adopt moves a request into the trace of its thread, if that has one, and tells whether it is sampled.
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

// LeaveTrace takes a request out of its caller's trace: the one that names the next span is no part of the last.
func (io *IO) LeaveTrace() {
	if io != nil {
		io.rec.ref, io.rec.parent, io.sampled = io.v.r.ids.next(), 0, false
	}
}
