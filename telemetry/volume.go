package telemetry

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"
)

// VolumeRecorder records the requests and commits of one volume. A nil *VolumeRecorder records nothing. Safe for
// concurrent use.
type VolumeRecorder struct {
	r         *Recorder
	name      string
	began     int64
	index     uint32
	sampling  atomic.Pointer[Sampling]
	ops       [numOps]opMetrics
	commits   commitMetrics
	pool      ioPool
	parents   parents
	peers     peerTable
	flight    flightRecorder
	timeline  timeline
	withParts quota // see fastWithParts

	history     history
	directories directories
	search      treeSearch
}

// Volume returns the recorder of the volume, made on the first call; later calls only change its sampling. A nil
// *Recorder returns nil.
func (r *Recorder) Volume(name string, sampling Sampling) *VolumeRecorder {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.name == name {
			v.SetSampling(sampling)
			return v
		}
	}
	v := &VolumeRecorder{r: r, name: name, began: r.now(), index: uint32(len(r.volumes))}
	v.pool.New = v.newIO
	v.directories.places, v.directories.counts = new([placesSize]place), new([sketchSize]directoryCounts)
	v.flight.seconds = make([]flightSecond, FlightWindow/time.Second+1)
	v.SetSampling(sampling)
	r.volumes = append(r.volumes, v)
	return v
}

// SetSampling changes which spans are kept, from the next End on.
func (v *VolumeRecorder) SetSampling(s Sampling) {
	if v == nil {
		return
	}
	v.sampling.Store(&s)
}

// Sampling is the rule in force.
func (v *VolumeRecorder) Sampling() Sampling { return *v.sampling.Load() }

// Commit records a group commit that is over: from start to end of the clock Now, it made records firstSeq to lastSeq
// durable. Requests that waited for it link to the span it returns. A zero SpanRef comes from a nil *VolumeRecorder.
func (v *VolumeRecorder) Commit(start, end int64, records int, bytes int64, firstSeq, lastSeq uint64, err error) SpanRef {
	if v == nil {
		return SpanRef{}
	}
	rec := record{
		kind: kindCommit, ref: v.r.ids.next(), start: start, end: end, volume: v.index,
		unique: firstSeq, seq: lastSeq, offset: bytes, length: int64(records), errno: errnoOf(err),
	}
	v.commits.observe(&rec)
	v.timeline.add(event{kind: eventCommit, interval: interval{start, end}, lastSeq: lastSeq})
	v.submit(&rec, err != nil)
	return rec.ref
}

// Accepted adds the child "commit" to a request that was answered before its record was durable: from start, when the record was in
// the journal, to end, when it was accepted, with a link to the group commit that did it. It does nothing for a zero parent.
func (v *VolumeRecorder) Accepted(parent SpanRef, start, end int64, epoch, seq uint64, commit SpanRef) {
	if v == nil || parent.IsZero() {
		return
	}
	rec := record{
		kind: kindAccepted, ref: SpanRef{parent.traceHi, parent.traceLo, parent.child(maxStages)}, start: start, end: end, volume: v.index,
		parent: parent.span, epoch: epoch, seq: seq,
	}
	if !commit.IsZero() {
		rec.link[0], rec.links = commit, 1
	}
	v.submit(&rec, false)
}

// Part is a piece of the time that a group commit took: the sync of the journal here (Peer 0), or from sending to a peer to its answer that it
// has synced its own. Start and End are of the clock Now.
type Part struct {
	Peer       uint64
	Start, End int64
	// Of this, the records waited at the peer for its sync, and the sync took so long, in nanoseconds. Synced 0: not known.
	Waited, Synced int64
}

// Part adds a child to a group commit, with what the peer did as its children. An answer must be told before
// the requests go on that waited for it. It does nothing for a zero commit.
func (v *VolumeRecorder) Part(commit SpanRef, p Part) {
	if v == nil || commit.IsZero() {
		return
	}
	e := event{kind: eventSync, interval: interval{p.Start, p.End}}
	if p.Peer != 0 {
		e.kind, e.peer, e.waited, e.synced = eventAck, p.Peer, p.Waited, p.Synced
		v.timeline.add(e)
		v.peers.acked(p)
	}
	rec := e.record(commit, v.r.ids.next().span, e.interval)
	rec.volume = v.index
	v.submit(&rec, false)
}

// submit has the volume's rule decide about a record that is no request. Under SampleAuto a part
// follows its group commit, and no late child of a write is kept: its parent hardly ever is.
func (v *VolumeRecorder) submit(rec *record, failed bool) {
	rule, took, m := v.sampling.Load(), rec.end-rec.start, &v.commits
	keep := rule.keep(rec.ref.traceLo, took, failed)
	if rule.Mode == SampleAuto {
		switch rec.kind {
		case kindCommit:
			if keep = keep || m.outliers.keep(&m.duration, rec.end, took); keep {
				m.kept.Store(rec.ref.span)
			}
		case kindPart:
			keep = rec.parent == m.kept.Load()
		}
	}
	v.r.submit(rec, keep)
}

// submit queues a record's spans, or counts them as not kept.
func (r *Recorder) submit(rec *record, keep bool) {
	if keep && r.ring != nil {
		r.queue(rec)
	} else {
		r.count.sampledOut.Add(rec.spans())
	}
}

// queue gives a record to the exporter.
func (r *Recorder) queue(rec *record) putResult {
	r.count.kept.Add(rec.spans())
	result, queued, old := r.ring.put(rec)
	switch result {
	case putClosed:
		r.count.drop(dropShutdown, rec.spans())
		return result
	case putEvicted:
		r.count.drop(dropQueueFull, old.spans)
		if old.call != 0 {
			r.forgetNote(old.call)
		}
	}
	if queued == r.batch {
		r.exporter.wake()
	}
	return result
}

func errnoOf(err error) int32 {
	if err == nil {
		return 0
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return int32(errno)
	}
	return -1
}
