package apply

import "time"

// replayBudget bounds the pause after a crash. A restart applies all records since the last checkpoint,
// including the queued ones. A limit on their size is not enough, because a record takes several times
// as long if its metadata is not cached or the disk is slow. Two thirds of the budget are for applied
// records, and one third is for the queue.
type replayBudget struct {
	total     time.Duration // 0 means no limit
	spent     time.Duration // on batches since the last checkpoint
	fullBatch time.Duration // duration of the last batch of batchRecords
}

// applied records the duration of a batch.
func (b *replayBudget) applied(records int, took time.Duration) {
	if b.spent += took; records == batchRecords {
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
	return !a.budget.allows(len(a.queue))
}

// chargeBatch records the duration of a batch, and reports whether the journal is due for a checkpoint.
// Slow batches make checkpoints at most four times as frequent.
func (a *Loop) chargeBatch(records int, took time.Duration) (checkpoint bool) {
	since := a.SinceCheckpoint()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.budget.applied(records, took)
	return since >= a.cfg.CheckpointBytes || since >= a.cfg.CheckpointBytes/4 && a.budget.exhausted()
}
