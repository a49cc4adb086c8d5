// Package observed adds tracing and metrics to bucket requests.
package observed

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
)

// Endpoint is a bucket.Endpoint that records a span and metrics for each request to another
// endpoint.
type Endpoint struct {
	next     bucket.Endpoint
	name     string
	spans    *telemetry.Recorder
	duration *prometheus.HistogramVec
	bytes    *prometheus.CounterVec
}

// New wraps next. It registers metrics with the recorder, so it may be called only once per
// recorder. name is the bucket name to record in spans.
func New(next bucket.Endpoint, name string, r *telemetry.Recorder) *Endpoint {
	e := &Endpoint{next: next, name: name, spans: r, duration: newDuration(), bytes: newBytes()}
	r.Registry().MustRegister(e.duration, e.bytes)
	return e
}

func newDuration() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "remora_bucket_request_duration_seconds",
		Help: "Duration of bucket requests. Failed requests may be retried. " +
			"The outcomes exists, changed and not_found are normal responses.",
		Buckets: []float64{.002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60},
	}, []string{"operation", "outcome"})
}

func newBytes() *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "remora_bucket_bytes_total",
		Help: "Bytes uploaded by successful PUT requests and downloaded by successful GET requests.",
	}, []string{"operation"})
}

// Metrics returns empty instances of this package's collectors, from which
// docs/reference/metrics.md is generated.
func Metrics() []prometheus.Collector {
	return []prometheus.Collector{newDuration(), newBytes(), newOperationDuration()}
}

// Put implements bucket.Endpoint.
func (e *Endpoint) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (tag bucket.ETag, err error) {
	ctx, done := e.begin(ctx, "put", key)
	defer func() { done(body.Size, err) }()
	return e.next.Put(ctx, key, body, c)
}

// Get implements bucket.Endpoint.
func (e *Endpoint) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (n int, info bucket.Info, err error) {
	ctx, done := e.begin(ctx, "get", key)
	defer func() { done(int64(n), err) }()
	return e.next.Get(ctx, key, p, offset, same)
}

// Head implements bucket.Endpoint.
func (e *Endpoint) Head(ctx context.Context, key string) (info bucket.Info, err error) {
	ctx, done := e.begin(ctx, "head", key)
	defer func() { done(0, err) }()
	return e.next.Head(ctx, key)
}

// Delete implements bucket.Endpoint.
func (e *Endpoint) Delete(ctx context.Context, key string) (err error) {
	ctx, done := e.begin(ctx, "delete", key)
	defer func() { done(0, err) }()
	return e.next.Delete(ctx, key)
}

func (e *Endpoint) begin(ctx context.Context, operation, key string) (_ context.Context, done func(bytes int64, err error)) {
	span, start := e.spans.Client(ctx, "bucket."+operation), time.Now()
	return span.Context(ctx), func(bytes int64, err error) {
		how := outcome(err)
		e.duration.WithLabelValues(operation, how).Observe(time.Since(start).Seconds())
		span.Set("aws.s3.bucket", e.name)
		span.Set("aws.s3.key", key)
		if err == nil && bytes > 0 {
			e.bytes.WithLabelValues(operation).Add(float64(bytes))
			span.Set("remora.bucket.bytes", strconv.FormatInt(bytes, 10))
		}
		if err != nil {
			span.Set("error.type", how)
		}
		span.End(err != nil && !ordinary(err))
	}
}

func ordinary(err error) bool {
	return errors.Is(err, bucket.ErrExists) || errors.Is(err, bucket.ErrChanged) || errors.Is(err, bucket.ErrNotFound)
}

// outcome returns the metric label value for an error.
func outcome(err error) string {
	if err == nil {
		return "ok"
	}
	for _, k := range []struct {
		kind error
		name string
	}{
		{bucket.ErrNotFound, "not_found"}, {bucket.ErrExists, "exists"}, {bucket.ErrChanged, "changed"}, {bucket.ErrNoBucket, "no_bucket"},
		{bucket.ErrAddress, "address"}, {bucket.ErrDenied, "denied"}, {bucket.ErrExpired, "expired"}, {bucket.ErrNoRoom, "no_room"},
		{bucket.ErrSlowDown, "slow_down"}, {bucket.ErrDamaged, "damaged"}, {bucket.ErrConditions, "conditions"},
		{bucket.ErrUnavailable, "unavailable"}, {context.Canceled, "canceled"}, {context.DeadlineExceeded, "canceled"},
	} {
		if errors.Is(err, k.kind) {
			return k.name
		}
	}
	return "other"
}
