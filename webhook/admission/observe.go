package admission

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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
// telemetry metrics. docs/reference/metrics.md is generated from its description.
func Metrics() prometheus.Collector { return newDuration() }

// webhook wraps h in an HTTP handler that records a metric and a span. The span includes the
// object's name but not its content.
func (o *observer) webhook(name, path string, h handle) http.Handler {
	o.duration.WithLabelValues(path, string(failed)) // increase() misses the first sample of a new series
	return &admission.Webhook{
		Handler: admission.HandlerFunc(func(ctx context.Context, req admission.Request) admission.Response {
			ctx, span := o.spans.Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(
				semconv.K8SNamespaceName(req.Namespace), attribute.String("remora.admission.kind", req.Kind.Kind),
				attribute.String("remora.admission.name", req.Name), attribute.String("remora.admission.uid", string(req.UID))))
			start := time.Now()
			how := failed
			// The deferred call also runs if h panics, in which case controller-runtime sends the
			// response.
			defer func() {
				o.duration.WithLabelValues(path, string(how)).Observe(time.Since(start).Seconds())
				span.SetAttributes(attribute.String("remora.admission.outcome", string(how)))
				if how == failed {
					span.SetStatus(codes.Error, "")
				}
				span.End()
				if path == PathValidatePods && how == injected {
					o.recordAdmission(req, start)
				}
			}()
			response, ended := h(ctx, req)
			how = ended
			return response
		}),
		WithContextFunc: func(ctx context.Context, r *http.Request) context.Context {
			return telemetry.WithTraceparent(ctx, r.Header.Get(telemetry.TraceparentHeader))
		},
	}
}

// recordAdmission adds a pod's validation to the trace of its start. The mutation cannot be part of
// that trace, because the pod has no UID yet.
func (o *observer) recordAdmission(req admission.Request, began time.Time) {
	var pod metav1.PartialObjectMetadata
	if (req.DryRun == nil || !*req.DryRun) && json.Unmarshal(req.Object.Raw, &pod) == nil && pod.UID != "" {
		o.spans.Phase(telemetry.PodStart(string(pod.UID)), "pod.admission", began, time.Now(),
			semconv.K8SNamespaceName(req.Namespace), semconv.K8SPodName(pod.Name))
	}
}
