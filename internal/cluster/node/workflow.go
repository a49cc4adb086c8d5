package node

import (
	"context"
	"errors"
	"time"

	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
)

// noteFailover remembers that a pod is about to take over the Volume of a pod on a failed node.
func (ad *admitter) noteFailover(uid string, o *v1alpha1.VolumeObject) {
	if p := ad.pods.get(uid); p != nil && volume.FailingOver(o) && o.Status.OwnerUID != uid {
		p.replaces.CompareAndSwap(nil, new(o.Status.OwnerUID))
	}
}

// workflow returns the trace that the pod's start belongs to. It returns none once a sidecar has
// served a volume, so that a later restart does not extend that trace.
func (p *pod) workflow() telemetry.Workflow {
	p.live.Lock()
	defer p.live.Unlock()
	for _, s := range p.serving {
		if s.served {
			return telemetry.Workflow{}
		}
	}
	if lost := p.replaces.Load(); lost != nil {
		return telemetry.Failover(*lost)
	}
	return telemetry.PodStart(p.id.UID)
}

// tracePublish records a completed NodePublishVolume call. Its trace is known only afterwards.
func (n *node) tracePublish(ctx context.Context, p *pod, q request, began time.Time, err error) {
	_, span := n.spans.Start(n.spans.Join(ctx, p.workflow()), "node.publish", trace.WithTimestamp(began),
		trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(semconv.K8SNamespaceName(q.pod.Namespace),
			semconv.K8SPodName(q.pod.Name), semconv.K8SVolumeName(q.target.volume),
			semconv.RPCSystemGRPC, semconv.RPCGRPCStatusCodeKey.Int(int(status.Code(err)))))
	if why, ok := errors.AsType[*refusal](err); ok {
		span.SetAttributes(telemetry.ReasonKey.String(why.reason))
	}
	if err != nil {
		span.SetAttributes(telemetry.MessageKey.String(status.Convert(err).Message()))
	}
	telemetry.End(span, err)
}
