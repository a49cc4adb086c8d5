package admission

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/telemetry"
)

// outcome is the result of an admission request. It is the value of the metric label "outcome".
type outcome string

const (
	injected  outcome = "injected"  // the sidecar was added to a pod, or verified
	accepted  outcome = "accepted"  // the workload or other object is valid
	completed outcome = "completed" // missing volumes were added to a pod template
	unchanged outcome = "unchanged" // no change was needed
	refused   outcome = "refused"   // the user must correct the object
	failed    outcome = "failed"    // the webhook could not process the request
)

// handle is an admission handler that also returns its outcome.
type handle func(context.Context, admission.Request) (admission.Response, outcome)

// observer records metrics and spans for admission requests.
type observer struct {
	spans    *telemetry.Recorder
	duration *prometheus.HistogramVec
}

func newObserver(r *telemetry.Recorder) *observer {
	o := &observer{spans: r, duration: newDuration()}
	r.Registry().MustRegister(o.duration)
	return o
}

func newDuration() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "remora_admission_duration_seconds",
		Help: "Duration of admission requests. outcome is injected, accepted (the object is valid), " +
			"completed (volumes were added to a pod template), unchanged, " +
			"refused (the manifest must be corrected) or failed (the webhook hit an error).",
		Buckets: []float64{.0002, .0005, .001, .002, .005, .01, .02, .05, .1, .5, 1, 5},
	}, []string{"path", "outcome"})
}

// Metrics returns an empty instance of the collector that Run registers in addition to the
// telemetry metrics. docs/metrics.md is generated from its description.
func Metrics() prometheus.Collector { return newDuration() }

type traceparentKey struct{}

// webhook wraps h in an HTTP handler that records a metric and a span. The span includes the
// object's name but not its content.
func (o *observer) webhook(name, path string, h handle) http.Handler {
	return &admission.Webhook{
		Handler: admission.HandlerFunc(func(ctx context.Context, req admission.Request) admission.Response {
			parent, _ := ctx.Value(traceparentKey{}).(string)
			span := o.spans.Call(name, parent)
			start := time.Now()
			how := failed
			// The deferred call also runs if h panics, in which case controller-runtime sends the
			// response.
			defer func() {
				o.duration.WithLabelValues(path, string(how)).Observe(time.Since(start).Seconds())
				span.Set("remora.admission.outcome", string(how))
				span.Set("k8s.namespace.name", req.Namespace)
				span.Set("remora.admission.kind", req.Kind.Kind)
				span.Set("remora.admission.name", req.Name)
				span.Set("remora.admission.uid", string(req.UID))
				span.End(how == failed)
			}()
			response, ended := h(ctx, req)
			how = ended
			return response
		}),
		WithContextFunc: func(ctx context.Context, r *http.Request) context.Context {
			return context.WithValue(ctx, traceparentKey{}, r.Header.Get("traceparent"))
		},
	}
}
