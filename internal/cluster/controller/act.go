package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"time"

	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/reference"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/telemetry"
)

const (
	workers        = 8
	maxActions     = 128 // per pass, so that a failover never waits behind many new volumes
	requestTimeout = 10 * time.Second
	// An action is not repeated within actionInterval, which gives the cache time to show its
	// result. An event is not repeated within eventInterval.
	actionInterval = 3 * time.Second
	eventInterval  = 30 * time.Minute
)

// attempt identifies an action on one version of an object.
type attempt struct {
	verb                   rules.Verb
	kind                   reflect.Type
	namespace, name, about string
}

func (c *controller) act(ctx context.Context, decider *rules.Decider, actions []rules.Action) {
	now := time.Now()
	maps.DeleteFunc(c.quiet, func(_ attempt, until time.Time) bool { return now.After(until) })
	var all errgroup.Group
	all.SetLimit(c.workers)
	done, taken := make([]bool, len(actions)), 0
	for i, a := range actions {
		this := attempt{a.Verb, reflect.TypeOf(a.Object), a.Object.GetNamespace(), a.Object.GetName(), a.Object.GetResourceVersion()}
		again := actionInterval
		if a.Verb == rules.Notify {
			this.about, again = string(a.Object.GetUID())+a.Message, eventInterval
		}
		if _, quiet := c.quiet[this]; quiet || taken == maxActions {
			continue
		}
		c.quiet[this] = now.Add(again)
		if a.Reason == rules.ReasonIsolated {
			c.isolation = &this
		}
		taken++
		all.Go(func() error { done[i] = c.execute(ctx, a); return nil })
	}
	_ = all.Wait() // execute has already logged each error
	for i, a := range actions {
		if done[i] {
			decider.Done(a, now)
		}
	}
}

// endIsolation records that a controller that has reported its isolation reaches the node plugins
// again. The Lease cannot show that, because an isolated controller keeps it if no other controller
// is ready.
func (c *controller) endIsolation(ctx context.Context, self *corev1.Pod) {
	retry := attempt{verb: rules.Notify, about: rules.ReasonReconnected}
	if c.isolation == nil || self == nil || time.Now().Before(c.quiet[retry]) {
		return
	}
	// Report the next isolation without delay. A request that fails may still have created the
	// event.
	delete(c.quiet, *c.isolation)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	e := rules.Event{Reason: rules.ReasonReconnected, Message: "this controller reaches the node plugins again"}
	if err := c.record(ctx, rules.Action{Object: self, Event: e}); err != nil {
		c.cfg.Logger.Warn("cannot record a Kubernetes event", "reason", e.Reason, "err", err)
		c.quiet[retry] = time.Now().Add(actionInterval)
		return
	}
	c.cfg.Logger.Info("node plugins are reachable again")
	c.isolation = nil
}

// recordEvent records an event without changing the object.
func (c *controller) recordEvent(ctx context.Context, o rules.Object, e rules.Event) {
	c.execute(ctx, rules.Action{Verb: rules.Notify, Object: o, Event: e})
}

// execute performs one action, and reports it with a span, a metric, a log line and an event. It
// returns whether the action succeeded.
func (c *controller) execute(ctx context.Context, a rules.Action) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	log := c.cfg.Logger.With("verb", a.Verb, "namespace", a.Object.GetNamespace(), "name", a.Object.GetName())
	if a.Verb == rules.ForceDelete {
		ctx = c.spans.Join(ctx, telemetry.Failover(string(a.Object.GetUID())))
	}
	ctx, span := c.spans.Start(ctx, "controller."+string(a.Verb), trace.WithAttributes(
		semconv.K8SNamespaceName(a.Object.GetNamespace()), telemetry.ObjectKey.String(a.Object.GetName()),
		telemetry.ReasonKey.String(a.Reason)))
	defer span.End()
	err, outcome := panics.Catch(func() error { return c.request(ctx, a) }), "done"
	switch {
	case apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err):
		outcome = "outdated"
	case err != nil:
		outcome = "failed"
		telemetry.End(span, err)
		log.Error("controller action failed, retrying", "err", err)
	case a.Reason != "":
		log.Info("controller action completed", "reason", a.Reason, "why", a.Message)
		if err := c.record(ctx, a); err != nil && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			log.Warn("cannot record a Kubernetes event", "err", err)
		}
	}
	c.metrics.actions.WithLabelValues(string(a.Verb), a.Reason, outcome).Inc()
	return err == nil
}

func (c *controller) request(ctx context.Context, a rules.Action) error {
	o := a.Object.DeepCopyObject().(client.Object) // the object may belong to the cache
	same := client.Preconditions{UID: new(o.GetUID()), ResourceVersion: new(o.GetResourceVersion())}
	switch a.Verb {
	case rules.Create:
		return c.create(ctx, o)
	case rules.Update:
		if v, ok := o.(*v1alpha1.VolumeObject); ok && v.KeeperOwned() {
			if err := keepLiveClients(ctx, c.live, v); err != nil {
				return err
			}
		}
		// Validate strictly, because an outdated CRD would silently drop new fields.
		return c.live.Update(ctx, o, client.FieldValidation(metav1.FieldValidationStrict))
	case rules.UpdateStatus:
		return c.live.Status().Update(ctx, o)
	case rules.Patch:
		return c.live.Patch(ctx, o, client.RawPatch(types.StrategicMergePatchType, []byte(a.Patch)))
	case rules.Delete:
		if o.GetUID() == "" { // the rules know only its name
			return c.live.Delete(ctx, o)
		}
		return c.live.Delete(ctx, o, same)
	case rules.ForceDelete:
		if pod, ok := o.(*corev1.Pod); ok && len(pod.Finalizers) > 0 {
			// The deletion is still useful without the permission, as with outdated manifests.
			if err := markDisrupted(ctx, c.live, pod); apierrors.IsForbidden(err) {
				c.cfg.Logger.Warn("cannot mark a pod as failed; check the RBAC rules", "namespace", pod.Namespace, "name", pod.Name, "err", err)
			} else if err != nil {
				return err
			}
		}
		return c.live.Delete(ctx, o, client.Preconditions{UID: same.UID}, client.GracePeriodSeconds(0))
	case rules.KeepKey:
		return c.keepKey(ctx, o.(*v1alpha1.VolumeObject))
	case rules.DropKey:
		return c.dropKey(ctx, o.(*corev1.ConfigMap))
	}
	return nil
}

// markDisrupted gives a pod that is about to be force-deleted the status that Kubernetes' pod garbage
// collector would give it. A finalizer keeps the pod, and a Job with a podFailurePolicy creates no
// replacement until the pod has a terminal phase, which a lost kubelet never reports.
func markDisrupted(ctx context.Context, live client.Client, pod *corev1.Pod) error {
	if pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		return nil
	}
	type identity struct {
		UID types.UID `json:"uid"` // fails the patch if a successor has taken the name
	}
	patch, err := json.Marshal(struct {
		Metadata identity         `json:"metadata"`
		Status   corev1.PodStatus `json:"status"`
	}{identity{pod.UID}, corev1.PodStatus{Phase: corev1.PodFailed, Conditions: []corev1.PodCondition{{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now(),
		Reason: "PodFailedOver", Message: "Remora moves the pod's volumes to another node"}}}})
	if err != nil {
		return err
	}
	return live.Status().Patch(ctx, pod, client.RawPatch(types.StrategicMergePatchType, patch))
}

func (c *controller) record(ctx context.Context, a rules.Action) error {
	about, err := reference.GetReference(c.live.Scheme(), a.Object)
	if err != nil {
		return err
	}
	if pv, ok := a.Object.(*corev1.PersistentVolume); ok && pv.Spec.ClaimRef != nil {
		about = pv.Spec.ClaimRef // users see their claims, but not PersistentVolumes
	}
	now := metav1.Now()
	// kubectl describe looks in the default namespace for the events of cluster-scoped objects.
	namespace := cmp.Or(about.Namespace, metav1.NamespaceDefault)
	event := &corev1.Event{Namespace: namespace, GenerateName: "remora-",
		InvolvedObject: *about, Type: corev1.EventTypeNormal, Reason: a.Reason, Message: plain.Line(a.Message),
		Count: 1, FirstTimestamp: now, LastTimestamp: now, Source: corev1.EventSource{Component: leaseName}}
	if a.Warning {
		event.Type = corev1.EventTypeWarning
	}
	return c.live.Create(ctx, event)
}
