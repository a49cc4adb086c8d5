package telemetry

import (
	"math"
	"syscall"
)

// IO records one FUSE request in progress. It is used by one goroutine at a time and is recycled by
// End. All methods are no-ops on a nil *IO. Except for Fetch and WaitedForClient, no method allocates, blocks on I/O or
// makes a system call.
type IO struct {
	v        *VolumeRecorder
	progress progress
	sampled  bool    // the caller's trace is sampled
	waited   bool    // the wait field is valid
	calls    []*Call // bucket requests made by the request's fetches
	rec      record
	wait     wait
}

// Begin starts the span of a request. unique is the request's ID on its FUSE connection, and inode
// is its FUSE node ID.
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

// SetCaller records the thread that made the request, or 0 if the kernel did not report one. If the
// thread has set a traceparent, the request joins that trace, so SetCaller must be called before
// Ref.
func (io *IO) SetCaller(thread uint32) {
	if io == nil {
		return
	}
	io.rec.caller = thread
	if p := &io.v.parents; io.rec.start < p.until.Load() {
		io.sampled = p.adopt(&io.rec)
	}
	if io.progress.caller.Load() != thread { // an atomic load is cheaper than a store
		io.progress.caller.Store(thread)
	}
}

// SetRange records the byte range of the request. After a short read, call it again with the range
// actually transferred, because remora_fuse_request_bytes_total counts the length from the last
// call.
func (io *IO) SetRange(offset int64, length int) {
	if io == nil {
		return
	}
	io.rec.offset, io.rec.length, io.rec.ranged = offset, int64(length), true
}

// SetInode records the inode of a request for which it was unknown at Begin, such as lookup or
// create.
func (io *IO) SetInode(inode uint64) {
	if io == nil {
		return
	}
	io.rec.inode = inode
}

// Stage adds a child span from start to end, which are values of Now. A request has at most 8
// stages. Further stages are counted as dropped with the reason "stages".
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

// Began marks the point at which processing starts and returns the current time. It adds a "queue"
// span from the end of the last stage, or from the start of the request, unless that time is
// negligible.
func (io *IO) Began() int64 { return io.stageUntilNow(StageQueue, minQueueSpan) }

// Throttled adds a "throttle" span from the end of the last stage until now. Call it after waiting
// for flow control.
func (io *IO) Throttled() { io.stageUntilNow(StageThrottle, 0) }

// Delayed adds a span from the end of the last stage until now. Call it after waiting for a limit.
func (io *IO) Delayed(by Stage) { io.stageUntilNow(by, 0) }

// ReadDisk adds a "disk" span from the end of the last stage until now, unless that time is
// negligible. Call it after reading from the local store.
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

// minQueueSpan is the shortest wait, in nanoseconds, that produces a "queue" span. It exceeds the
// time needed to decode a request.
const minQueueSpan = 20_000

// Committed adds a "commit" span for the time from start until now, during which the request waited
// for the records up to seq. The log's activity in that time becomes children of the span, and the
// request is linked to the group commit.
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

// Link links the request to another span that did work for it, such as the group commit that served
// an fsync. Only the first link is kept. Further links are counted in OTLP's dropped_links_count.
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

// Record sets the epoch and sequence number of the log record that the request created.
func (io *IO) Record(epoch, seq uint64) {
	if io == nil {
		return
	}
	io.rec.epoch, io.rec.seq = epoch, seq
}

// Ref returns a reference to the request's span. It must be called before End.
func (io *IO) Ref() SpanRef {
	if io == nil {
		return SpanRef{}
	}
	return io.rec.ref
}

// End ends the span with the errno of the response (0 or positive), updates the metrics and decides
// whether to keep the span. The IO must not be used afterwards.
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
	if first := v.firstIO.Load(); first != nil {
		(*first)(rec)
	}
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

// keep applies the sampler of the process and the sampling rule to a completed request.
func (io *IO) keep(rule *Sampling, took int64, failed bool) bool {
	rec, head := &io.rec, io.v.r.sampler
	if io.sampled = io.sampled && io.v.parents.sampled.take(rec.end, sampledPerSecond); io.sampled {
		return !head.ignoreParent || head.keeps(rec.ref)
	}
	if !head.keeps(rec.ref) {
		return false
	}
	if m := &io.v.ops[rec.op]; rule.Mode == SampleAuto && m.outliers.keep(&m.duration, rec.end, took) {
		return true
	}
	keep := rule.keep(rec.ref.traceLo, took, failed)
	if rule.Mode == SampleRatio && keep && !failed {
		rec.weight = float32(min(1/min(rule.Ratio, 1-head.drop), math.MaxFloat32))
	}
	return keep
}

// fastWithParts limits how many fast requests per second get their own copy of the commit's parts
// under SampleEvery. Copying the parts for every request would double the span count of a busy
// database, and the other requests link to the group commit, which has the same parts.
const fastWithParts = 10

// queueWithParts queues a request for export, followed by the parts of its commit wait. Unless
// always is true, the parts are rate-limited by fastWithParts.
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
