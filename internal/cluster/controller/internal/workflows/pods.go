package workflows

import (
	"cmp"
	"time"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// start holds the times at which the controller saw a pod reach each stage. The pod's own
// timestamps are rounded to seconds.
type start struct {
	attrs                                           []attribute.KeyValue
	created, scheduled, sandbox, initialized, ended time.Time
	err                                             error
}

// Pod takes a new version of a pod, or its last version if it was deleted.
func (ob *Observer) Pod(pod *corev1.Pod, deleted bool, now time.Time) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	uid := string(pod.UID)
	if f := ob.failovers[uid]; f != nil && f.deleted.IsZero() && (deleted || pod.DeletionTimestamp != nil) {
		f.deleted = now
	}
	st := ob.starts[uid]
	if st == nil {
		if deleted || pod.Status.Phase != corev1.PodPending || pod.Annotations[spec.KeyStatus] == "" {
			return
		}
		st = &start{created: now}
		if now.Sub(pod.CreationTimestamp.Time) > 2*time.Second { // the pod is older than this process
			st.created = pod.CreationTimestamp.Time
		}
		ob.starts[uid] = st
	}
	st.attrs = podAttributes(pod.Namespace, pod.Name, uid, pod.Spec.NodeName)
	stages := map[corev1.PodConditionType]*time.Time{corev1.PodScheduled: &st.scheduled,
		corev1.PodReadyToStartContainers: &st.sandbox, corev1.PodInitialized: &st.initialized, corev1.PodReady: &st.ended}
	for _, c := range pod.Status.Conditions {
		if at := stages[c.Type]; at != nil && at.IsZero() && c.Status == corev1.ConditionTrue {
			*at = now
		}
	}
	switch {
	case !st.ended.IsZero():
	case pod.Status.Phase == corev1.PodSucceeded:
		st.ended = now
	case deleted || pod.Status.Phase == corev1.PodFailed:
		st.ended, st.err = now, errUnfinished
	}
}

func podAttributes(namespace, name, uid, node string) []attribute.KeyValue {
	return []attribute.KeyValue{semconv.K8SNamespaceName(namespace), semconv.K8SPodName(name), semconv.K8SPodUID(uid),
		semconv.K8SNodeName(node)}
}

// recordStart records a pod's start, and the failovers that it completes.
func (ob *Observer) recordStart(to *telemetry.Recorder, uid string, st *start) {
	root := to.Root(telemetry.PodStart(uid), st.created, st.attrs...)
	st.recordPhases(to, telemetry.PodStart(uid))
	for lost, f := range ob.failovers {
		if w := telemetry.Failover(lost); f.successor == uid {
			root.AddLink(w.Link())
			to.Phase(w, "pod.create", f.deleted, st.created, st.attrs...)
			st.recordPhases(to, w)
			f.record(to, lost, st.ended, st.err)
			delete(ob.failovers, lost)
		}
	}
	telemetry.End(root, st.err, trace.WithTimestamp(st.ended))
}

func (st *start) recordPhases(to *telemetry.Recorder, w telemetry.Workflow) {
	to.Phase(w, "pod.schedule", st.created, cmp.Or(st.scheduled, st.ended), st.attrs...)
	to.Phase(w, "pod.sandbox", st.scheduled, cmp.Or(st.sandbox, st.initialized, st.ended))
	to.Phase(w, "pod.init", st.sandbox, cmp.Or(st.initialized, st.ended))
	to.Phase(w, "pod.containers", st.initialized, st.ended)
}
