package recordlog

import (
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

const (
	// contentionTime is how long after the last small commit the window stays in effect.
	contentionTime = int64(500 * time.Millisecond)
	// minWindowLatency keeps fast hardware from trading throughput for a few milliseconds.
	minWindowLatency = int64(5 * time.Millisecond)
	minWindowBytes   = 512 << 10

	// backlogWriteBytes is the size from which a write waits in reserveBacklog, for up to backlogTimeout.
	backlogWriteBytes = 32 << 10
	backlogTimeout    = 2 * time.Second
)

// bulkWindow limits the large writes in flight while small changes are being committed. The log is ordered,
// so a commit waits for all of them. The limit is twice the product of the bandwidth and the latency of an
// unhindered commit. If the limit itself bounds the measured bandwidth, the factor of two makes it grow.
//
// Times are in nanoseconds on the telemetry clock.
type bulkWindow struct {
	bytes          int64        // of the large writes that are admitted or unaccepted
	writes         []largeWrite // the unaccepted ones, oldest first
	smallChanges   bool         // a small record was appended since the last wait
	contendedUntil int64

	latency   int64   // 0 until it has been measured
	bandwidth float64 // bytes per nanosecond
	probe     probe   // the measurement in progress
}

type largeWrite struct {
	seq   record.Seq
	bytes int64
}

// probe measures how long the bytes that were in flight at one time take to be accepted.
type probe struct {
	seq          record.Seq // the last record in flight; 0 if there is no probe
	bytes, since int64
}

// appendedLarge records a new large record. inFlight is the size of all unaccepted records.
func (w *bulkWindow) appendedLarge(write largeWrite, inFlight, now int64) {
	if w.writes, w.bytes = append(w.writes, write), w.bytes+write.bytes; w.probe.seq == 0 {
		w.probe = probe{write.seq, inFlight, now}
	}
}

// awaited records that a caller has begun to wait for all records up to seq.
func (w *bulkWindow) awaited(seq record.Seq, inFlight, now int64) {
	if w.smallChanges {
		w.smallChanges, w.contendedUntil = false, now+contentionTime
	}
	if w.probe.seq == 0 {
		w.probe = probe{seq, inFlight, now}
	}
}

// accepted records that all records up to seq are accepted.
func (w *bulkWindow) accepted(seq record.Seq, now int64) {
	for ; len(w.writes) > 0 && w.writes[0].seq <= seq; w.writes = w.writes[1:] {
		w.bytes -= w.writes[0].bytes
	}
	p := w.probe
	if p.seq == 0 || seq < p.seq {
		return
	}
	w.probe = probe{}
	switch took := max(now-p.since, 1); {
	case p.bytes >= minWindowBytes:
		// The estimate falls at once, because a window that is too large delays every commit.
		rate := float64(p.bytes) / float64(took)
		w.bandwidth = min(rate, (w.bandwidth+rate)/2)
	case took < w.latency:
		w.latency = took
	default: // one stall must not open the window
		w.latency += min(took-w.latency, minWindowLatency) / 8
	}
}

// full reports whether a large write must wait. Small writes do not count, because they could starve it.
func (w *bulkWindow) full(now int64) bool {
	size := max(minWindowBytes, int64(2*w.bandwidth*float64(max(w.latency, minWindowLatency))))
	return now < w.contendedUntil && w.bytes > size
}

// BeginWrite blocks while a write of the given size would delay commits too much. The caller must hold no
// lock, and must call EndWrite once the record is appended or has failed.
func (o *Owner) BeginWrite(bytes int) (waited bool) {
	if bytes >= backlogWriteBytes {
		waited = o.reserveBacklog(int64(bytes))
	}
	return o.log.IsLarge(bytes) && o.enterWindow(bytes) || waited
}

// reserveBacklog waits until a write fits into half of maxUnapplied. That bounds the memory of many
// concurrent writers, which have all passed Admit, and leaves the other half to commits during a checkpoint.
// A longer stall than backlogTimeout is left to Admit, where waiting writes do not delay reads.
func (o *Owner) reserveBacklog(bytes int64) (waited bool) {
	l, end := o.log, time.Now().Add(backlogTimeout)
	o.backlogTurn.Lock()
	defer o.backlogTurn.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	full := func() bool {
		return l.unapplied+o.reserved > l.maxUnapplied()/2 && time.Now().Before(end) &&
			o.err() == nil && !l.replica.Closing() && !l.replica.Stalled()
	}
	if waited = full(); waited {
		defer time.AfterFunc(time.Until(end), l.Wake).Stop()
		defer l.applier.ApplyNow()()
		l.cfg.Disk.RequestCommit(true)
	}
	for full() {
		l.changed.Wait()
	}
	o.reserved += bytes
	return waited
}

// enterWindow waits for the bulkWindow. It admits at least one write per contentionTime.
func (o *Owner) enterWindow(bytes int) (waited bool) {
	l := o.log
	o.bulkTurn.Lock()
	defer o.bulkTurn.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	now := telemetry.Now()
	if waited = o.bulk.full(now); waited {
		defer time.AfterFunc(time.Duration(contentionTime), l.Wake).Stop()
		l.cfg.Disk.RequestCommit(true)
	}
	for end := now + contentionTime; now < end && o.bulk.full(now); now = telemetry.Now() {
		l.changed.Wait()
	}
	o.bulk.bytes += int64(bytes)
	return waited
}

// EndWrite completes a call of BeginWrite.
func (o *Owner) EndWrite(bytes int) {
	l := o.log
	reserved, large := bytes >= backlogWriteBytes, l.IsLarge(bytes)
	if !reserved && !large {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if reserved {
		o.reserved -= int64(bytes)
	}
	if large {
		o.bulk.bytes -= int64(bytes)
	}
	l.changed.Broadcast()
}
