package apply

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

func TestSlowBatchesLimitWhatARestartReplays(t *testing.T) {
	const budget = 1500 * time.Millisecond
	for name, c := range map[string]struct {
		budget, took       time.Duration
		records            int // in each batch
		checkpoint, queued int // in batches; the test stops at 16
	}{
		"fast":          {budget, 10 * time.Millisecond, batchRecords, 16, 16},
		"slow":          {budget, 125 * time.Millisecond, batchRecords, 8, 4},
		"very slow":     {budget, time.Minute, batchRecords, 4, 2},
		"small batches": {budget, time.Minute, 1, 4, 16},
		"no budget":     {0, time.Minute, batchRecords, 16, 16},
	} {
		t.Run(name, func(t *testing.T) {
			batches := 1
			a := New(Config{ReplayTime: c.budget, CheckpointBytes: 16 << 20,
				JournalEnd: func() journal.LSN { return journal.LSN(batches << 20) }})
			for !a.chargeBatch(c.records, c.records, c.took) {
				batches++
			}
			require.Equal(t, c.checkpoint, batches)
			for queued := range 17 {
				a.queue = make([]recordlog.Item, queued*batchRecords)
				require.Equal(t, queued > c.queued, a.Backlogged(), "%d batches", queued)
			}
		})
	}
}
