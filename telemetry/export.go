package telemetry

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// sink is where encoded batches go. Used by one goroutine.
type sink interface {
	encode(dst []byte, b *batch) []byte
	// send delivers a payload that encode made. An *exportError says whether the same payload may be taken later, and when; any other
	// error, that it may.
	send(ctx context.Context, payload []byte) (receipt, error)
	close() error
}

// exporter takes records from the ring, in batches, to the sink. One goroutine, one export at a time: while an export
// fails it is retried and the ring fills; then the oldest of it is dropped and counted there, for the newest.
type exporter struct {
	r       *Recorder
	cfg     Config
	sink    sink
	wakeup  chan struct{} // capacity 1
	stop    chan struct{} // closed by close: export what is there, then end
	done    chan struct{} // closed when the goroutine has ended
	abandon context.CancelFunc

	stopOnce sync.Once

	batch     batch
	payload   []byte
	exportLog exportLog
	aborted   bool  // closing, and the receiver does not answer
	closeErr  error // valid after done
}

func startExporter(cfg Config, r *Recorder) (*exporter, error) {
	s, err := openSink(cfg)
	if err != nil {
		return nil, err
	}
	// The life of this context is from here to close, which bounds it by the caller's.
	ctx, cancel := context.WithCancel(context.Background())
	e := &exporter{
		r: r, cfg: cfg, sink: s, exportLog: exportLog{log: cfg.Logger.With("endpoint", endpointForLog(cfg.Endpoint)), count: &r.count},
		wakeup: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}), abandon: cancel,
		batch: batch{service: cfg.Service, version: cfg.Build["version"], resource: resourceAttrs(cfg), nodes: cfg.Nodes},
	}
	if t, err := cfg.target(); err == nil && t.advice != "" {
		e.exportLog.log.Warn("OTLP trace endpoint is probably misconfigured", "fix", t.advice)
	}
	go e.run(ctx)
	return e, nil
}

func resourceAttrs(cfg Config) []attr {
	attrs := make([]attr, 0, len(cfg.Resource)+2)
	if _, set := cfg.Resource["service.version"]; !set && cfg.Build["version"] != "" {
		attrs = append(attrs, attr{key: "service.version", text: cfg.Build["version"]})
	}
	for key, text := range cfg.Resource {
		attrs = append(attrs, attr{key: key, text: text})
	}
	slices.SortFunc(attrs, func(a, b attr) int { return cmp.Compare(a.key, b.key) })
	return slices.Insert(attrs, 0, attr{key: "service.name", text: cfg.Service})
}

// wake asks for an export. It never blocks.
func (e *exporter) wake() {
	select {
	case e.wakeup <- struct{}{}:
	default:
	}
}

// close ends the goroutine and waits for it. When ctx is done it ends the export under way.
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
		e.exportOne(ctx) // what is there now, and then only whole batches: small ones cost the most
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
	b.records = e.r.ring.take(b.records[:0], e.cfg.BatchSize)
	if len(b.records) == 0 {
		return false
	}
	b.volumes = e.r.volumeNames(b.volumes)
	b.notes = e.r.takeNotes(b.records)
	b.skew = e.r.skew()
	b.spans = 0
	for i := range b.records {
		b.spans += b.records[i].spans()
	}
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

// deliver sends the payload until it is taken or refused, or until the recorder closes: then it tries once more.
func (e *exporter) deliver(ctx context.Context) (receipt, error) {
	for pause := e.cfg.RetryAfter; ; pause = min(2*pause, 50*e.cfg.RetryAfter) {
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
		wait := pause/2 + rand.N(pause/2+1)
		if known && failure.after > 0 {
			wait = min(failure.after, maxRetryAfter)
		}
		select {
		case <-time.After(wait):
		case <-e.stop:
		}
	}
}

// dropRest counts what is still queued as dropped.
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

// wallSkew is what the wall clock has moved against Now since the process started, if that is worth a correction.
func wallSkew() int64 {
	skew := time.Now().UnixNano() - Now()
	if time.Duration(skew).Abs() < time.Millisecond {
		return 0
	}
	return skew
}
