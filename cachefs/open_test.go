package cachefs

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// lateLog applies records in Wait, and reports that from another goroutine during one scan of the state.
type lateLog struct {
	*slowLog
	unreported []*record.Record
	report     func([]*record.Record)
	scansLeft  int
	reporting  sync.WaitGroup
}

func (l *lateLog) OnApplied(report func([]*record.Record)) {
	l.report = report
	l.applied = func(records []*record.Record) { l.unreported = records }
}

func (l *lateLog) Wait(context.Context, record.Seq) (telemetry.SpanRef, error) {
	l.apply(len(l.pending))
	return telemetry.SpanRef{}, nil
}

func (l *lateLog) Scan(lower, upper []byte, visit func(key, value []byte) error) error {
	if l.scansLeft--; l.scansLeft == 0 {
		reported := make(chan struct{})
		l.reporting.Go(func() {
			l.report(l.unreported)
			close(reported)
		})
		select {
		case <-reported:
			l.t.Errorf("the overlay changed during the scan from %q", lower)
		case <-time.After(100 * time.Millisecond): // the report is waiting for a lock
		}
	}
	return l.slowLog.Scan(lower, upper, visit)
}

// TestOpenExcludesTheApplyLoop reports the record of the root directory as applied during each scan of Open.
func TestOpenExcludesTheApplyLoop(t *testing.T) {
	for scan := 1; ; scan++ {
		log := &lateLog{slowLog: &slowLog{t: t, values: map[string][]byte{}}, scansLeft: scan}
		fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, Session: 7, NewSession: true,
			Size: 1 << 30, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
		require.NoError(t, err)
		log.reporting.Wait()
		fs.Close()
		if log.scansLeft > 0 {
			require.Greater(t, scan, 1, "Open scanned nothing")
			return
		}
	}
}
