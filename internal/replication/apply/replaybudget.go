package apply

import "time"

// These limits on recordlog.Item.Work bound the CPU time and the memory of a restart, however small the
// records are. Writes of 4 KiB reach the limits on bytes first.
const (
	checkpointWork = 20_000 // applied between two checkpoints
	maxQueuedWork  = 16_000
)

// replayBudget bounds the pause after a crash. A restart applies all records since the last checkpoint,
// including the queued ones. A limit on their size is not enough, because a record takes several times
// as long if its metadata is not cached or the disk is slow. Two thirds of the budget are for applied
// records, and one third is for the queue.
type replayBudget struct {
	total     time.Duration // 0 means no limit
	spent     time.Duration // on batches since the last checkpoint
	work      int           // of those batches
	fullBatch time.Duration // duration of the last full batch
}

// applied records the duration of a batch.
func (b *replayBudget) applied(records, work int, took time.Duration) {
	b.work += work
	if b.spent += took; records == batchRecords || work >= batchWork {
		b.fullBatch = took
	}
}

// exhausted reports whether the applied records have used their share.
func (b *replayBudget) exhausted() bool { return b.total > 0 && b.spent >= b.total*2/3 }

// allows reports whether a number of records may be queued. Two batches always may.
func (b *replayBudget) allows(records int) bool {
	return b.total == 0 || records <= 2*batchRecords || b.fullBatch*time.Duration(records)/batchRecords <= b.total/3
}

// Backlogged reports whether the queued records would take too long to replay.
func (a *Loop) Backlogged() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queuedWork > maxQueuedWork || !a.budget.allows(max(len(a.queue), a.queuedWork*batchRecords/batchWork))
}

// chargeBatch records the duration of a batch, and reports whether the journal is due for a checkpoint.
// Slow batches make checkpoints at most four times as frequent.
func (a *Loop) chargeBatch(records, work int, took time.Duration) (checkpoint bool) {
	since := a.SinceCheckpoint()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.budget.applied(records, work, took)
	return since >= a.cfg.CheckpointBytes || a.budget.work >= checkpointWork ||
		since >= a.cfg.CheckpointBytes/4 && a.budget.exhausted()
}
