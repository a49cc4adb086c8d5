package telemetry

import (
	"math"
	"syscall"
)

// IO is one FUSE request on its way. It belongs to one goroutine at a time, and to nobody after End: it is used again.
// All methods do nothing on a nil *IO. None allocates, blocks, or calls the system.
type IO struct {
	v        *VolumeRecorder
	progress progress
	sampled  bool    // its caller's trace is
	waited   bool    // wait is set
	calls    []*Call // to a bucket, for its fetches
	rec      record
	wait     wait
}

// Begin starts a request's span now. unique is the request's number on its FUSE connection, inode its node ID.
func (v *VolumeRecorder) Begin(op Op, unique, inode uint64) *IO {
	if v == nil {
		return nil
	}
	io := v.pool.Get().(*IO)
	rec := &io.rec
	rec.ref = v.r.ids.next()
	rec.start = v.r.now()
	rec.op = op.valid()
	io.progress.began.Store(rec.start&^0xff | int64(rec.op))
	rec.unique, rec.inode = unique, inode
	rec.volume = v.index
	rec.epoch, rec.seq, rec.offset, rec.length = 0, 0, 0, 0
	rec.ranged, rec.stages, rec.links, rec.lostLinks = false, 0, 0, 0
	rec.parent, rec.peer, rec.fetched, rec.caller, rec.stalled, rec.fromBucket = 0, 0, 0, 0, 0, 0
	rec.cause, rec.leftOut, rec.weight, io.waited, io.sampled = causeCPU, 0, 0, false, false
	return io
}

// SetCaller names the thread that made the request; 0: the kernel does not say. It comes before Ref:
// the request joins the trace of that thread, if there is one.
func (io *IO) SetCaller(thread uint32) {
	if io == nil {
		return
	}
	io.rec.caller = thread
	if p := &io.v.parents; io.rec.start < p.until.Load() {
		io.sampled = p.adopt(&io.rec)
	}
	if io.progress.caller.Load() != thread { // a load costs less than a store
		io.progress.caller.Store(thread)
	}
}

// SetRange says which bytes of the file the request is about. After a short read, call it again with what was really
// transferred: remora_fuse_request_bytes_total counts the length of the last call.
func (io *IO) SetRange(offset int64, length int) {
	if io == nil {
		return
	}
	io.rec.offset, io.rec.length, io.rec.ranged = offset, int64(length), true
}

// SetInode says which inode the request turned out to be about, where Begin could not know: lookup, create.
func (io *IO) SetInode(inode uint64) {
	if io == nil {
		return
	}
	io.rec.inode = inode
}

// Stage adds a child span from start to end, both of the clock Now. A request has at most 8; the ninth is counted as
// dropped, reason "stages".
func (io *IO) Stage(s Stage, start, end int64) {
	if io == nil {
		return
	}
	rec := &io.rec
	n := rec.stages
	if n >= maxStages {
		io.v.r.count.kept.Add(1)
		io.v.r.count.drop(dropStages, 1)
		return
	}
	rec.stageName[n], rec.stageTime[n].start, rec.stageTime[n].end = s, start, end
	rec.stages++
}

// Began adds the child "queue" from the end of the newest stage, or the request's beginning, to now, if that is worth telling, and returns now.
func (io *IO) Began() int64 { return io.stageUntilNow(StageQueue, minQueueSpan) }

// Throttled adds the child "throttle" likewise, after a wait for flow control.
func (io *IO) Throttled() { io.stageUntilNow(StageThrottle, 0) }

// ReadDisk adds the child "disk" likewise, after a read from this node's store.
func (io *IO) ReadDisk() { io.stageUntilNow(StageDisk, shortestWait) }

func (io *IO) stageUntilNow(s Stage, atLeast int64) int64 {
	if io == nil {
		return 0
	}
	rec := &io.rec
	now, since := io.v.r.now(), rec.start
	if n := rec.stages; n > 0 {
		since = rec.stageTime[n-1].end
	}
	if now-since >= atLeast {
		io.Stage(s, since, now)
	}
	return now
}

// queueWorthTelling, in nanoseconds, is more than it takes to look into a request.
const minQueueSpan = 20_000

// Committed adds the child "commit": from start until now, the request waited for the records up to seq.
// What the log did meanwhile goes below that child, and a link leads to the group commit.
func (io *IO) Committed(start int64, seq uint64, commit SpanRef) {
	if io == nil {
		return
	}
	w := &io.wait
	w.interval, w.stage = interval{start, io.v.r.now()}, io.rec.stages
	io.waited = w.stage < maxStages
	io.Stage(StageCommit, w.start, w.end)
	io.Link(commit)
	io.v.timeline.explain(w, seq)
}

// Link says that another span did work for this request, such as the group commit that served an fsync. One is kept;
// OTLP's dropped_links_count tells of more.
func (io *IO) Link(ref SpanRef) {
	if io == nil || ref.IsZero() {
		return
	}
	rec := &io.rec
	if rec.links >= maxLinks {
		rec.lostLinks++
		return
	}
	rec.link[rec.links] = ref
	rec.links++
}

// Record names the log record that the request made.
func (io *IO) Record(epoch, seq uint64) {
	if io == nil {
		return
	}
	io.rec.epoch, io.rec.seq = epoch, seq
}

// Ref names the request's span while it is open.
func (io *IO) Ref() SpanRef {
	if io == nil {
		return SpanRef{}
	}
	return io.rec.ref
}

// End ends the span with the errno of the answer (0 or positive), counts the request, and decides whether the span is
// kept. The IO must not be used again.
func (io *IO) End(errno int32) {
	if io == nil {
		return
	}
	v, rec := io.v, &io.rec
	rec.end = v.r.now()
	rec.errno = errno
	took, failed := rec.end-rec.start, errno != 0 && !expected(rec.op, syscall.Errno(errno))
	if io.waited || took >= shortestWait {
		rec.cause = io.waitedFor()
		if took >= stallCheckThreshold && v.r.stalls != nil {
			io.attributeStalls(v.r.stalls)
		}
	}
	if rec.end >= v.history.until.Load() {
		v.advanceHistory(rec.end)
	}
	v.ops[rec.op].observe(rec)
	v.directories.observe(rec)
	rule := v.sampling.Load()
	keep := v.r.ring != nil && rule.Mode != SampleOff && io.keep(rule, took, failed)
	if rank := rank(took, failed); v.flight.wants(rec.end, rank) {
		if io.waited {
			v.timeline.complete(&io.wait)
		}
		v.flight.add(io, rank, keep)
	}
	if keep && io.waited {
		io.queueWithParts(rule.Mode != SampleEvery || io.sampled || failed || took >= slowFloor)
	} else {
		v.r.submit(rec, keep)
	}
	for _, c := range io.calls {
		c.submit(keep)
	}
	io.calls = nil
	io.progress.began.Store(0)
	v.pool.Put(io)
}

// keep has a rule decide about a request that has ended.
func (io *IO) keep(rule *Sampling, took int64, failed bool) bool {
	rec := &io.rec
	if io.sampled = io.sampled && io.v.parents.sampled.take(rec.end, sampledPerSecond); io.sampled {
		return true
	}
	if m := &io.v.ops[rec.op]; rule.Mode == SampleAuto && m.outliers.keep(&m.duration, rec.end, took) {
		return true
	}
	keep := rule.keep(rec.ref.traceLo, took, failed)
	if rule.Mode == SampleRatio && keep && !failed {
		rec.weight = float32(min(1/rule.Ratio, math.MaxFloat32))
	}
	return keep
}

// fastWithParts is how many fast requests a second get a copy of their parts where every request is kept. Copies
// for all would double the spans of a busy database, and the link of the others leads to the same parts.
const fastWithParts = 10

// queueWithParts gives the exporter a request, and what it waited for.
func (io *IO) queueWithParts(always bool) {
	v, rec, w := io.v, &io.rec, &io.wait
	var parts uint8
	if always || v.withParts.take(rec.end, fastWithParts) {
		v.timeline.complete(w)
		parts = w.count
	}
	rec.leftOut = w.leftOut + w.count - parts
	v.r.queue(rec)
	for i := range int(parts) {
		part := w.record(rec, i)
		v.r.queue(&part)
	}
}
