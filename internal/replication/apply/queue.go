package apply

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

const (
	batchRecords = 512     // maximum number of records in one batch
	batchWork    = 2048    // sum of recordlog.Item.Work at which a batch ends
	batchBytes   = 1 << 20 // queue size at which a batch is applied without further delay
)

// Enqueue queues committed records. Delaying them briefly is harmless, because reads find them in
// the overlay. One large batch costs the store less than many small ones, especially if the records
// change the same keys.
func (a *Loop) Enqueue(items []recordlog.Item) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.queue) == 0 {
		a.delay.Reset(a.cfg.Delay)
	}
	a.queue = append(a.queue, items...)
	a.queued, a.queuedWork = a.queued+sizeOf(items), a.queuedWork+workOf(items)
	if a.batchIsDue() {
		a.work.Signal()
	}
}

// batchIsDue reports whether a batch should be applied now. The caller holds a.mu.
func (a *Loop) batchIsDue() bool {
	return len(a.queue) >= batchRecords || a.queued >= batchBytes || a.queuedWork >= batchWork ||
		len(a.queue) > 0 && (a.due || a.urgent > 0)
}

// Flush ends the batching delay of the queued records.
func (a *Loop) Flush() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.due = true
	a.work.Signal()
}

// ApplyNow disables the batching delay until done is called.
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

// Pending returns the number of queued entries, and whether a checkpoint is requested.
func (a *Loop) Pending() (queued int, checkpoint bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.queue), a.checkpointWanted
}

// dequeue removes and returns the next batch. It returns nil during a state transfer.
func (a *Loop) dequeue() []recordlog.Item {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.replica.ReplacingState() {
		return nil
	}
	items := firstBatch(a.queue)
	a.queue = a.queue[len(items):]
	a.queued, a.queuedWork = a.queued-sizeOf(items), a.queuedWork-workOf(items)
	a.due = a.due && len(a.queue) > 0
	return items
}

// firstBatch returns the leading items that form one batch.
func firstBatch(items []recordlog.Item) []recordlog.Item {
	n := 0
	for work := 0; n < min(len(items), batchRecords) && work < batchWork; n++ {
		work += items[n].Work()
	}
	return items[:n]
}

// Discard drops the queued entries up to the index of a transferred state, and returns their size.
func (a *Loop) Discard(upTo record.Index) (bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queue = slices.DeleteFunc(a.queue, func(it recordlog.Item) bool { return it.Index <= upTo })
	bytes = a.queued - sizeOf(a.queue)
	a.queued, a.queuedWork = a.queued-bytes, workOf(a.queue)
	return bytes
}

func sizeOf(items []recordlog.Item) (bytes int64) {
	for i := range items {
		bytes += items[i].Size()
	}
	return bytes
}

func workOf(items []recordlog.Item) (work int) {
	for i := range items {
		work += items[i].Work()
	}
	return work
}
