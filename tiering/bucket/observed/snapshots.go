package observed

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/telemetry"
)

// Operations records spans and metrics for work that takes many requests, such as a snapshot
// upload.
type Operations struct {
	spans    *telemetry.Recorder
	duration *prometheus.HistogramVec
}

// NewOperations registers a metric with the recorder, so it may be called only once per recorder.
func NewOperations(r *telemetry.Recorder) *Operations {
	o := &Operations{spans: r, duration: newOperationDuration()}
	r.Registry().MustRegister(o.duration)
	return o
}

func newOperationDuration() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "remora_bucket_snapshot_duration_seconds",
		Help: "Duration of bucket operations, such as taking and uploading a snapshot (freeze, create), " +
			"deleting old snapshots and garbage (clean), verifying packs (scrub), " +
			"restoring or copying a volume (restore, revert, clone), " +
			"moving cold data (evict, fill, warm, prefetch, readahead), and uploading a log segment (ship).",
		Buckets: []float64{.1, 1, 10, 60, 600, 3600},
	}, []string{"volume", "operation", "outcome"})
}

// Do runs work in a span named snapshot.OPERATION, which is the parent of the spans of its
// requests.
func (o *Operations) Do(ctx context.Context, volume, operation string, work func(context.Context) error) error {
	ctx, span := o.spans.Start(ctx, "snapshot."+operation, trace.WithAttributes(telemetry.VolumeKey.String(volume)))
	start := time.Now()
	err := work(ctx)
	o.duration.WithLabelValues(volume, operation, outcome(err)).Observe(time.Since(start).Seconds())
	if err != nil {
		span.SetAttributes(semconv.ErrorTypeKey.String(outcome(err)))
	}
	telemetry.End(span, err)
	return err
}
