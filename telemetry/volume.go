package telemetry

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"
)

// VolumeRecorder records the requests and commits of one volume. It is safe for concurrent use. A
// nil *VolumeRecorder records nothing.
type VolumeRecorder struct {
	r         *Recorder
	name      string
	began     int64
	index     uint32
	sampling  atomic.Pointer[Sampling]
	claim     atomic.Pointer[string]
	firstIO   atomic.Pointer[func(*record)] // see TraceFirstIO
	ops       [numOps]opMetrics
	commits   commitMetrics
	pool      ioPool
	parents   parents
	peers     peerTable
	flight    flightRecorder
	timeline  timeline
	withParts quota // enforces fastWithParts

	history     history
	directories directories
	search      treeSearch
}

// Volume returns the recorder of the named volume, creating it on the first call. Later calls only
// update its sampling rule. A nil *Recorder returns nil.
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
	v.flight.seconds, v.flight.hours = make([]flightSlot, FlightWindow/time.Second+1), make([]flightSlot, FlightDay/time.Hour+1)
	v.SetSampling(sampling)
	r.volumes = append(r.volumes, v)
	return v
}

// SetClaim records the name of the volume's PersistentVolumeClaim, for spans, metrics and Activity.
func (v *VolumeRecorder) SetClaim(name string) {
	if v != nil {
		v.claim.Store(&name)
	}
}

func (v *VolumeRecorder) claimName() string {
	if claim := v.claim.Load(); claim != nil {
		return *claim
	}
	return ""
}

// SetSampling changes the sampling rule for all requests that end afterwards.
func (v *VolumeRecorder) SetSampling(s Sampling) {
	if v == nil {
		return
	}
	v.sampling.Store(&s)
}

// Sampling returns the current sampling rule.
func (v *VolumeRecorder) Sampling() Sampling { return *v.sampling.Load() }

// Commit records a completed group commit that made the log records firstSeq to lastSeq durable.
// start and end are values of Now. Requests that waited for the commit link to the returned span. A
// nil *VolumeRecorder returns a zero SpanRef.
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

// Accepted adds a "commit" child span to a request that returned before its log record was durable.
// The span runs from start, when the record was written to the journal, to end, when the record was
// accepted, and links to the group commit. Accepted does nothing if parent is zero.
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

// Part is one activity within a group commit. If Peer is 0, it is the sync of the local journal.
// Otherwise it is the time from sending records to the peer until the peer acknowledged syncing
// them. Start and End are values of Now.
type Part struct {
	Peer       uint64
	Start, End int64
	// Waited is how long the records were queued at the peer before its sync, and Synced is the
	// duration of that sync, both in nanoseconds. If Synced is 0, the times are unknown.
	Waited, Synced int64
}

// Part adds a child span to a group commit, with the peer's queue and sync times as grandchildren.
// A peer's acknowledgment must be recorded before the requests that waited for it are woken. Part
// does nothing if commit is zero.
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

// submit applies the volume's sampling rule to a record other than a request. Under SampleAuto, a
// part is kept if its group commit was kept. Spans from Accepted are never kept in that mode,
// because their parent write almost never is.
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
	v.r.submit(rec, keep && v.r.sampler.keeps(rec.ref))
}

// submit queues a record for export, or counts its spans as sampled out.
func (r *Recorder) submit(rec *record, keep bool) {
	if keep && r.ring != nil {
		r.queue(rec)
	} else {
		r.count.sampledOut.Add(rec.spans())
	}
}

// queue adds a record to the ring and wakes the exporter when a batch is full.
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
