package telemetry

import (
	"errors"
	"log/slog"
	"time"
)

// exportLog logs span export problems without flooding the log: one line when an outage begins, one
// when it ends, and one per distinct rejection reason. Each line should state what is wrong and how
// to fix it.
type exportLog struct {
	log   *slog.Logger
	count *spanCounts

	downAt   time.Time            // start of the current outage, or zero
	loggedAt map[string]time.Time // when each reason was last logged
	dropped  uint64               // queue_full drop count at the last accepted export
}

// logRepeatInterval is how often a persistent problem is logged again, so that it appears in recent
// logs without being logged for every batch.
const logRepeatInterval = time.Hour

// logFailure logs a retryable export failure if it is the first of an outage.
func (t *exportLog) logFailure(err error) {
	if t.downAt.IsZero() {
		t.downAt = time.Now()
		if e, ok := errors.AsType[*exportError](err); ok && e.fix == "" {
			e.fix = "check that the OTLP receiver is running and not overloaded, or use another endpoint"
		}
		t.log.Warn("span export failed, retrying; the oldest spans are dropped if the queue fills", explain(err)...)
	}
}

// logRejection logs that spans were dropped because the receiver rejected them permanently.
func (t *exportLog) logRejection(err *exportError, spans uint64) {
	t.downAt = time.Time{}
	if t.shouldLog(err.reason) {
		t.log.Warn("span export rejected by the receiver; spans dropped", append(explain(err), "spans", spans)...)
	}
}

// logSuccess is called after an accepted export. It logs the end of an outage and any partial
// rejection or warning from the receiver.
func (t *exportLog) logSuccess(r receipt) {
	t.logOverflow()
	if !t.downAt.IsZero() {
		t.log.Info("span export recovered", "after", time.Since(t.downAt).Round(time.Millisecond),
			"dropped_total", t.count.dropped[dropQueueFull].Load()+t.count.dropped[dropRejected].Load())
		t.downAt = time.Time{}
	}
	if r == (receipt{}) || !t.shouldLog(r.message) {
		return
	}
	if r.rejected > 0 {
		t.log.Warn("span export partially rejected by the receiver; rejected spans dropped",
			"err", r.message, "spans", r.rejected)
		return
	}
	t.log.Info("OTLP receiver accepted the spans with a warning", "message", r.message)
}

// logOverflow logs that the queue overflowed even though the receiver accepted every export.
func (t *exportLog) logOverflow() {
	dropped := t.count.dropped[dropQueueFull].Load()
	if dropped > t.dropped && t.downAt.IsZero() && t.shouldLog("behind") {
		t.log.Warn("span export cannot keep up; oldest spans dropped",
			"fix", `sample fewer spans with the trace rule "auto", or give the receiver more resources`)
	}
	t.dropped = dropped
}

// shouldLog reports whether reason has not been logged recently, and marks it as logged. Reasons
// can contain varying numbers, so the map is cleared when it grows too large.
func (t *exportLog) shouldLog(reason string) bool {
	if at, ok := t.loggedAt[reason]; ok && time.Since(at) < logRepeatInterval {
		return false
	}
	if t.loggedAt == nil || len(t.loggedAt) >= 16 {
		t.loggedAt = map[string]time.Time{}
	}
	t.loggedAt[reason] = time.Now()
	return true
}

// explain returns the log attributes for err. The fix comes first, because the error text may be
// long.
func explain(err error) []any {
	var args []any
	if e, ok := errors.AsType[*exportError](err); ok && e.fix != "" {
		args = append(args, "fix", e.fix)
	}
	return append(args, "err", err)
}
