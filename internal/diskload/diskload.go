// Package diskload keeps background work from delaying the commits and reads of applications.
//
// A disk serves requests roughly in the order of their arrival, so a commit waits for every byte that
// was queued before it. A rate limit does not bound that wait, but a limit on the bytes in flight does.
// While applications use a disk, background work therefore has one small piece in flight at a time. That
// needs no estimate of the disk's speed: a faster disk completes more pieces, and a busier one fewer.
package diskload

import (
	"sync/atomic"
	"time"
)

const (
	// PieceBytes is the size of one background request to a disk that applications use.
	PieceBytes = 128 << 10
	// idleAfter is the time without application I/O after which background work runs at full speed.
	idleAfter = time.Second
	// maxDelay is how long one transfer yields to applications, so that they cannot starve a rebuild.
	maxDelay = 400 * time.Millisecond

	// gapTimeout is the time after a sync within which another one is expected.
	gapTimeout = 30 * time.Millisecond

	// A disk has latency after latentSyncs consecutive syncs of at least latentSync. A fast disk on a
	// busy machine also has slow syncs, but fast ones in between.
	latentSync  = 500 * time.Microsecond
	latentSyncs = 8
)

// Disk is the load of one disk. It is safe for concurrent use. A nil *Disk is fast and idle.
type Disk struct {
	created   time.Time
	busyUntil atomic.Int64  // nanoseconds since created
	slowSyncs atomic.Int64  // number of consecutive syncs of at least latentSync
	syncedAt  atomic.Int64  // nanoseconds since created
	gap       chan struct{} // passes the end of a sync to one caller of awaitGap
	turn      chan struct{} // held by the Transfer in progress
}

// New returns an idle Disk.
func New() *Disk {
	return &Disk{created: time.Now(), gap: make(chan struct{}), turn: make(chan struct{}, 1)}
}

// Used records a read or a change by an application.
func (d *Disk) Used() {
	if d != nil {
		d.busyUntil.Store(int64(time.Since(d.created) + idleAfter))
	}
}

// Busy reports whether an application has used the disk recently.
func (d *Disk) Busy() bool { return d != nil && int64(time.Since(d.created)) < d.busyUntil.Load() }

// Synced records the duration of a commit's sync.
func (d *Disk) Synced(took time.Duration) {
	switch {
	case d == nil:
	case took < latentSync:
		d.slowSyncs.Store(0)
	default:
		d.slowSyncs.Add(1)
		d.syncedAt.Store(int64(time.Since(d.created)))
		select {
		case d.gap <- struct{}{}:
		default:
		}
	}
}

// awaitGap waits for the end of the next sync, if commits are frequent. The disk is then idle while the
// acknowledgment and the next record cross the network.
func (d *Disk) awaitGap() {
	if d.HasLatency() && time.Since(d.created)-time.Duration(d.syncedAt.Load()) < gapTimeout {
		select {
		case <-d.gap:
		case <-time.After(gapTimeout):
		}
	}
}

// HasLatency reports whether commits spend more time waiting for the disk than using the CPU. It is then
// worth CPU time to shorten their waits.
func (d *Disk) HasLatency() bool { return d != nil && d.slowSyncs.Load() >= latentSyncs }

// Transfer reads or writes b at off for background work, in pieces if the disk is busy. transferAt must
// wait for the disk. The first error or short transfer ends the call.
func (d *Disk) Transfer(b []byte, off int64, transferAt func([]byte, int64) (int, error)) (done int, _ error) {
	if len(b) <= PieceBytes || !d.Busy() {
		return transferAt(b, off)
	}
	deadline := time.Now().Add(maxDelay)
	select {
	case d.turn <- struct{}{}:
		defer func() { <-d.turn }()
	case <-time.After(maxDelay):
	}
	for len(b)-done > PieceBytes && time.Now().Before(deadline) {
		n, err := transferAt(b[done:done+PieceBytes], off+int64(done))
		if done += n; err != nil || n < PieceBytes {
			return done, err
		}
	}
	n, err := transferAt(b[done:], off+int64(done))
	return done + n, err
}
