package controller

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/reference"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
)

const (
	workers        = 8
	maxActions     = 128 // of one pass: a failover must not wait behind a thousand new volumes
	requestTimeout = 10 * time.Second
	// An action is not taken again before the cache can show its result; an event not for much longer.
	actionInterval = 3 * time.Second
	eventInterval  = 30 * time.Minute
)

// attempt is an action on one version of an object.
type attempt struct {
	verb                   rules.Verb
	kind                   reflect.Type
	namespace, name, about string
}

func (c *controller) act(ctx context.Context, decider *rules.Decider, actions []rules.Action) {
	now := time.Now()
	maps.DeleteFunc(c.quiet, func(_ attempt, until time.Time) bool { return now.After(until) })
	var all errgroup.Group
	all.SetLimit(workers)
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
		taken++
		all.Go(func() error { done[i] = c.execute(ctx, a); return nil })
	}
	_ = all.Wait() // each has told of its own error
	for i, a := range actions {
		if done[i] {
			decider.Done(a, now)
		}
	}
}

// tell makes an event alone.
func (c *controller) recordEvent(ctx context.Context, o rules.Object, e rules.Event) {
	c.execute(ctx, rules.Action{Verb: rules.Notify, Object: o, Event: e})
}

// take does one action, and tells of it: a span, a count, a line, an event.
func (c *controller) execute(ctx context.Context, a rules.Action) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	log := c.cfg.Logger.With("verb", a.Verb, "namespace", a.Object.GetNamespace(), "name", a.Object.GetName())
	span := c.spans.Call("controller."+string(a.Verb), "")
	span.Set("k8s.namespace.name", a.Object.GetNamespace())
	span.Set("remora.object", a.Object.GetName())
	span.Set("remora.reason", a.Reason)
	err, outcome := c.request(ctx, a), "done"
	switch {
	case apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err):
		outcome = "outdated"
	case err != nil:
		outcome = "failed"
		log.Error("controller action failed, retrying", "err", err)
	case a.Reason != "":
		log.Info("controller action completed", "reason", a.Reason, "why", a.Message)
		if err := c.record(ctx, a); err != nil && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			log.Warn("cannot record a Kubernetes event", "err", err)
		}
	}
	span.End(outcome == "failed")
	c.metrics.actions.WithLabelValues(string(a.Verb), a.Reason, outcome).Inc()
	return err == nil
}

func (c *controller) request(ctx context.Context, a rules.Action) error {
	o := a.Object.DeepCopyObject().(client.Object) // it may be the cache's
	same := client.Preconditions{UID: new(o.GetUID()), ResourceVersion: new(o.GetResourceVersion())}
	switch a.Verb {
	case rules.Create:
		return c.create(ctx, o)
	case rules.Update:
		// Strict: an older definition would drop new fields without a word.
		return c.live.Update(ctx, o, client.FieldValidation(metav1.FieldValidationStrict))
	case rules.Patch:
		return c.live.Patch(ctx, o, client.RawPatch(types.StrategicMergePatchType, []byte(a.Patch)))
	case rules.Delete:
		return c.live.Delete(ctx, o, same)
	case rules.ForceDelete:
		return c.live.Delete(ctx, o, client.Preconditions{UID: same.UID}, client.GracePeriodSeconds(0))
	case rules.KeepKey:
		return c.keepKey(ctx, o.(*v1alpha1.VolumeObject))
	case rules.DropKey:
		return c.dropKey(ctx, o.(*corev1.ConfigMap))
	}
	return nil
}

func (c *controller) record(ctx context.Context, a rules.Action) error {
	about, err := reference.GetReference(c.live.Scheme(), a.Object)
	if err != nil {
		return err
	}
	now := metav1.Now()
	namespace := cmp.Or(about.Namespace, metav1.NamespaceDefault) // where kubectl describe looks for those of a class
	event := &corev1.Event{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, GenerateName: "remora-"},
		InvolvedObject: *about, Type: corev1.EventTypeNormal, Reason: a.Reason, Message: a.Message,
		Count: 1, FirstTimestamp: now, LastTimestamp: now, Source: corev1.EventSource{Component: leaseName}}
	if a.Warning {
		event.Type = corev1.EventTypeWarning
	}
	return c.live.Create(ctx, event)
}
