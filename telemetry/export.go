package telemetry

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

// sink encodes batches of spans and delivers them to an endpoint. It is used by a single goroutine.
type sink interface {
	encode(dst []byte, b *batch) []byte
	// send delivers a payload produced by encode. An *exportError specifies whether and when the
	// payload may be retried. Any other error is retryable.
	send(ctx context.Context, payload []byte) (receipt, error)
	close() error
}

// exporter moves batches of records from the ring to the sink. It runs one export at a time on a
// single goroutine. While a failed export is being retried the ring fills up, and the ring then
// drops and counts its oldest records.
type exporter struct {
	r       *Recorder
	cfg     Config
	sink    sink
	wakeup  chan struct{} // capacity 1
	stop    chan struct{} // closed to request a final flush and exit
	done    chan struct{} // closed when the goroutine has exited
	abandon context.CancelFunc

	stopOnce sync.Once

	batch     batch
	payload   []byte
	exportLog exportLog
	aborted   bool  // an export failed during shutdown
	closeErr  error // valid once done is closed
}

func startExporter(cfg Config, r *Recorder) (*exporter, error) {
	s, err := openSink(cfg)
	if err != nil {
		return nil, err
	}
	// This context lives until close, which cancels it at the latest when the context passed to
	// close is done.
	ctx, cancel := context.WithCancel(context.Background())
	e := &exporter{
		r: r, cfg: cfg, sink: s, exportLog: exportLog{log: cfg.Logger.With("endpoint", endpointForLog(cfg.Endpoint)), count: &r.count},
		wakeup: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}), abandon: cancel,
		batch: batch{service: cfg.Service, version: cfg.Build["version"], resource: attrsOf(newResource(cfg).Attributes()), nodes: cfg.Nodes},
	}
	if t, err := cfg.target(); err == nil && t.advice != "" {
		e.exportLog.log.Warn("OTLP trace endpoint is probably misconfigured", "fix", t.advice)
	}
	go e.run(ctx)
	return e, nil
}

// wake requests an export. It never blocks.
func (e *exporter) wake() {
	select {
	case e.wakeup <- struct{}{}:
	default:
	}
}

// close stops the exporter goroutine and waits for it to exit. If ctx is done first, the export in
// progress is canceled.
func (e *exporter) close(ctx context.Context) error {
	e.stopOnce.Do(func() { close(e.stop) })
	select {
	case <-e.done:
	case <-ctx.Done():
	}
	e.abandon()
	<-e.done
	return e.closeErr
}

func (e *exporter) stopping() bool {
	select {
	case <-e.stop:
		return true
	default:
		return false
	}
}

func (e *exporter) run(ctx context.Context) {
	defer close(e.done)
	tick := time.NewTicker(e.cfg.FlushEvery)
	defer tick.Stop()
	for !e.stopping() {
		select {
		case <-e.wakeup:
		case <-tick.C:
		case <-e.stop:
		}
		// Export whatever is queued now, and then only full batches, because small batches cost
		// more per span.
		e.exportOne(ctx)
		for e.r.ring.len() >= e.cfg.BatchSize && !e.stopping() {
			e.exportOne(ctx)
		}
	}
	for !e.aborted && e.exportOne(ctx) {
	}
	e.dropQueued()
	e.closeErr = e.sink.close()
}

// exportOne exports one batch and reports whether there was one. When it returns, the batch's spans are counted as
// exported or dropped.
func (e *exporter) exportOne(ctx context.Context) bool {
	b := &e.batch
	b.fill(e.r.ring, e.cfg.BatchSize)
	if len(b.records) == 0 {
		return false
	}
	b.volumes, b.claims = e.r.volumeNames(b.volumes), e.r.claimNames(b.claims)
	b.notes = e.r.takeNotes(b.records)
	b.skew, b.clients = e.r.skew(), &e.r.clients
	e.payload = e.sink.encode(e.payload[:0], b)
	taken, err := e.deliver(ctx)
	count := &e.r.count
	switch refusal, ok := errors.AsType[*exportError](err); {
	case err == nil:
		taken.rejected = min(taken.rejected, b.spans)
		count.exported.Add(b.spans - taken.rejected)
		count.drop(dropRejected, taken.rejected)
		if taken.rejected < b.spans {
			e.r.exportedAt.Store(time.Now().Unix())
		}
		e.exportLog.logSuccess(taken)
	case ok && refusal.final:
		count.drop(dropRejected, b.spans)
		e.exportLog.logRejection(refusal, b.spans)
	default:
		e.aborted = true
		count.drop(dropShutdown, b.spans)
	}
	return true
}

// maxBatchSpans keeps an export below the 4 MiB that gRPC receivers accept by default.
const maxBatchSpans = 8192

// fill replaces the batch's records with up to size records from the ring.
func (b *batch) fill(from *ring, size int) {
	const step = 64
	for b.records, b.spans = b.records[:0], 0; b.spans+step*(1+maxStages) <= maxBatchSpans; {
		before := len(b.records)
		if b.records = from.take(b.records, min(step, size-before)); len(b.records) == before {
			return
		}
		for i := before; i < len(b.records); i++ {
			b.spans += b.records[i].spans()
		}
	}
}

// deliver sends the payload, retrying until the receiver accepts or permanently rejects it. Once
// the recorder is closing, deliver makes only one more attempt.
func (e *exporter) deliver(ctx context.Context) (receipt, error) {
	retry := backoff.Exponential{First: e.cfg.RetryAfter, Max: 50 * e.cfg.RetryAfter, Jitter: true}
	for {
		last := e.stopping()
		attempt, cancel := context.WithTimeout(ctx, e.cfg.Timeout)
		taken, err := e.sink.send(attempt, e.payload)
		cancel()
		failure, known := errors.AsType[*exportError](err)
		if err == nil || known && failure.final {
			return taken, err
		}
		e.exportLog.logFailure(err)
		if last || ctx.Err() != nil {
			return taken, err
		}
		wait := retry.Next()
		if known && failure.after > 0 {
			wait = min(failure.after, maxRetryAfter)
		}
		select {
		case <-time.After(wait):
		case <-e.stop:
		}
	}
}

// dropQueued empties the ring and counts its spans as dropped.
func (e *exporter) dropQueued() {
	for {
		b := &e.batch
		b.records = e.r.ring.take(b.records[:0], e.cfg.BatchSize)
		if len(b.records) == 0 {
			return
		}
		for i := range b.records {
			e.r.count.drop(dropShutdown, b.records[i].spans())
		}
	}
}

// wallSkew returns how far the wall clock has drifted from Now since the process started. Drift
// below 1 ms is reported as 0.
func wallSkew() int64 {
	skew := time.Now().UnixNano() - Now()
	if time.Duration(skew).Abs() < time.Millisecond {
		return 0
	}
	return skew
}

// exportError describes a failed span export.
type exportError struct {
	reason string
	fix    string        // advice for the operator, if any
	final  bool          // retrying the same payload cannot succeed
	after  time.Duration // retry delay requested by the receiver, or 0
	err    error         // underlying error, or nil
}

func (e *exportError) Error() string { return e.reason }
func (e *exportError) Unwrap() error { return e.err }

// maxRetryAfter caps the retry delay that a receiver can request. A longer delay is most likely a
// mistake, such as a wrong date.
const maxRetryAfter = 10 * time.Minute

// receipt is the OTLP "partial success" information that a receiver returns for an accepted export.
type receipt struct {
	rejected uint64 // number of spans permanently rejected
	message  string // reason for the rejection, or a warning
}
