package apply

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/recordlog"
)

const (
	batchRecords = 512     // go into the store at once, at most
	batchBytes   = 1 << 20 // are applied without waiting for more
)

// Enqueue takes committed records. They may wait a little: reads find them in the overlay, and one batch of
// many costs the store less than many of one, above all where they change the same keys.
func (a *Loop) Enqueue(items []recordlog.Item) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.queue) == 0 {
		a.delay.Reset(a.cfg.Delay)
	}
	a.queue = append(a.queue, items...)
	a.queued += sizeOf(items)
	if a.batchIsDue() {
		a.work.Signal()
	}
}

// batchIsDue tells whether there is a batch to apply now. a.mu is held.
func (a *Loop) batchIsDue() bool {
	return len(a.queue) >= batchRecords || a.queued >= batchBytes ||
		len(a.queue) > 0 && (a.due || a.urgent > 0)
}

// Flush has what is queued wait no longer.
func (a *Loop) Flush() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.due = true
	a.work.Signal()
}

// ApplyNow has everything applied at once until done is called.
func (a *Loop) ApplyNow() (done func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.urgent++
	a.work.Signal()
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.urgent--
	}
}

// Pending is how many entries are queued, and whether somebody wants a checkpoint.
func (a *Loop) Pending() (queued int, checkpoint bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.queue), a.checkpointWanted
}

// dequeue takes the next batch; none while the state is being replaced.
func (a *Loop) dequeue() []recordlog.Item {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.replica.ReplacingState() {
		return nil
	}
	items := a.queue[:min(len(a.queue), batchRecords)]
	a.queue = a.queue[len(items):]
	a.queued -= sizeOf(items)
	a.due = a.due && len(a.queue) > 0
	return items
}

// Discard drops what a peer's state has brought, and returns its size.
func (a *Loop) Discard(upTo record.Index) (bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queue = slices.DeleteFunc(a.queue, func(it recordlog.Item) bool { return it.Index <= upTo })
	bytes = a.queued - sizeOf(a.queue)
	a.queued -= bytes
	return bytes
}

func sizeOf(items []recordlog.Item) (bytes int64) {
	for i := range items {
		bytes += items[i].Size()
	}
	return bytes
}
