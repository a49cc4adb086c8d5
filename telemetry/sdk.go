package telemetry

import (
	"context"
	"strings"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
)

// newResource describes the process in its spans and metrics.
func newResource(cfg Config) *resource.Resource {
	var attrs []attribute.KeyValue // of several with one key, the last wins
	if version := cfg.Build["version"]; version != "" {
		attrs = append(attrs, semconv.ServiceVersion(version))
	}
	for key, value := range cfg.Resource {
		attrs = append(attrs, attribute.String(key, value))
	}
	return resource.NewWithAttributes(semconv.SchemaURL, append(attrs, semconv.ServiceName(cfg.Service))...)
}

// startSDK creates the recorder's tracer.
func (r *Recorder) startSDK(cfg Config) {
	// The OTLP clients also read the environment, and would log a key that is given as PEM text.
	// FromEnvironment has already reported the invalid variables.
	otel.SetLogger(logr.Discard())
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { cfg.Logger.Debug("OpenTelemetry SDK error", "err", err) }))
	r.tracer = sdktrace.NewTracerProvider(sdktrace.WithResource(newResource(cfg)), sdktrace.WithSampler(r.sampler.sdk()),
		sdktrace.WithIDGenerator(idGenerator{r.ids}), sdktrace.WithSpanProcessor(ringProcessor{r})).Tracer(scope)
}

// ringProcessor queues the SDK's spans in the ring. A process thus has one connection to the
// receiver, and one account of exported and dropped spans. Span events are not exported.
type ringProcessor struct{ r *Recorder }

func (ringProcessor) OnStart(context.Context, sdktrace.ReadWriteSpan) {}
func (ringProcessor) ForceFlush(context.Context) error                { return nil }
func (p ringProcessor) Shutdown(ctx context.Context) error            { return p.r.Close(ctx) }

func (p ringProcessor) OnEnd(s sdktrace.ReadOnlySpan) {
	skew := p.r.skew()
	c := &Call{r: p.r, note: note{name: s.Name(), kind: s.SpanKind()}, rec: record{kind: kindCall,
		ref: refOf(s.SpanContext()), parent: refOf(s.Parent()).span,
		start: s.StartTime().UnixNano() - skew, end: s.EndTime().UnixNano() - skew}}
	if s.Status().Code == codes.Error {
		c.rec.errno = -1
	}
	c.note.attrs = attrsOf(s.Attributes())
	for _, link := range s.Links() {
		c.note.links = append(c.note.links, refOf(link.SpanContext))
	}
	c.submit(true)
}

func attrsOf(all []attribute.KeyValue) []attr {
	var s span
	for _, a := range all {
		switch a.Value.Type() {
		case attribute.INT64:
			s.addInt(string(a.Key), a.Value.AsInt64())
		case attribute.BOOL:
			s.addBool(string(a.Key), a.Value.AsBool())
		default:
			s.addText(string(a.Key), strings.ToValidUTF8(a.Value.String(), "?"))
		}
	}
	return s.attrs
}

// idGenerator supplies the SDK with random IDs, except for the root span of a Workflow.
type idGenerator struct{ random *idSource }

type rootKey struct{}

func (g idGenerator) NewIDs(ctx context.Context) (trace.TraceID, trace.SpanID) {
	ref, fixed := ctx.Value(rootKey{}).(SpanRef)
	if !fixed {
		ref = g.random.next()
	}
	return ref.TraceID(), ref.SpanID()
}

func (g idGenerator) NewSpanID(context.Context, trace.TraceID) trace.SpanID {
	return g.random.next().SpanID()
}

// headSampler is the sampler that OTEL_TRACES_SAMPLER selects. The zero value is the default,
// parentbased_always_on.
type headSampler struct {
	drop         float64 // the fraction of traces that is dropped
	ignoreParent bool
}

func (s headSampler) sdk() sdktrace.Sampler {
	root := sdktrace.TraceIDRatioBased(1 - s.drop)
	if s.ignoreParent {
		return root
	}
	return sdktrace.ParentBased(root)
}

// keeps makes the SDK's decision for a root span, without its cost.
func (s headSampler) keeps(ref SpanRef) bool {
	return s.drop == 0 || ref.traceLo>>1 < uint64((1-s.drop)*(1<<63))
}
