package telemetry

import (
	"errors"
	"log/slog"
	"time"
)

// troubles writes what keeps spans from their receiver: one line when an outage begins and one when it is over, and one for each reason
// of a refusal. Who reads it must learn what is wrong and what to write.
type exportLog struct {
	log   *slog.Logger
	count *spanCounts

	downAt   time.Time            // zero while exports are answered
	loggedAt map[string]time.Time // reasons of refusals
	dropped  uint64               // from a full queue, as of the last export that was taken
}

// sayAgain is when a refusal is told once more: not with every batch, and not in a year's old log only.
const logRepeatInterval = time.Hour

// fails tells of an export that will be tried again.
func (t *exportLog) logFailure(err error) {
	if t.downAt.IsZero() {
		t.downAt = time.Now()
		if e, ok := errors.AsType[*exportError](err); ok && e.fix == "" {
			e.fix = "check that the OTLP receiver is running and not overloaded, or use another endpoint"
		}
		t.log.Warn("span export failed, retrying; the oldest spans are dropped if the queue fills", explain(err)...)
	}
}

// refused tells of spans that were dropped because the receiver will never take them.
func (t *exportLog) logRejection(err *exportError, spans uint64) {
	t.downAt = time.Time{}
	if t.shouldLog(err.reason) {
		t.log.Warn("span export rejected by the receiver; spans dropped", append(explain(err), "spans", spans)...)
	}
}

// over tells of the end of an outage, and of what the receiver had to say.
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

// behind tells of spans that were dropped although the receiver took all that it was sent.
func (t *exportLog) logOverflow() {
	dropped := t.count.dropped[dropQueueFull].Load()
	if dropped > t.dropped && t.downAt.IsZero() && t.shouldLog("behind") {
		t.log.Warn("span export cannot keep up; oldest spans dropped",
			"fix", `sample fewer spans with the trace rule "auto", or give the receiver more resources`)
	}
	t.dropped = dropped
}

// first is true of a reason that was not told lately. Reasons with numbers in them are bounded by forgetting all.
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

// explain puts what to do before the cause, which may be long.
func explain(err error) []any {
	var args []any
	if e, ok := errors.AsType[*exportError](err); ok && e.fix != "" {
		args = append(args, "fix", e.fix)
	}
	return append(args, "err", err)
}
