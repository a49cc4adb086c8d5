// Package revert coordinates the revert of volumes to their snapshots, for the controller.
//
// The volume with the annotation leads the revert, and the others follow. The controller changes the
// leader's phase once all volumes have completed it, and then copies the phase to the followers:
//
//	Waiting    No new pod is admitted. The current pods must end.
//	Saving     One Snapshot captures all volumes, so that the revert can be undone.
//	Verifying  Keepers read everything that they will write. A failure ends the revert of all volumes.
//	Writing    Keepers write the difference (cachefs.Reverter). Only another request can replace it.
//	Succeeded  Pods are admitted again.
//
// Package needs keeps the snapshots meanwhile. Each step follows from the objects, so the controller may
// stop after any write.
package revert

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// Reasons of the events about reverts.
const (
	ReasonReverting = "VolumeReverting"
	ReasonReverted  = "VolumeReverted"
	ReasonFailed    = "RevertFailed"
	ReasonSkipped   = "RevertSkipped"
)

// pollEvery is the interval at which a volume with a request is checked. That reads only the cache.
const pollEvery = 250 * time.Millisecond

// Config holds the dependencies that the controller provides. All fields but Spans are required.
type Config struct {
	Live      client.Client
	Cached    client.Reader
	State     func() *rules.State // the latest state of the cluster, read-only
	Inventory func(namespace, class string) *inventory.Client
	Record    func(context.Context, rules.Object, rules.Event)
	Spans     *telemetry.Recorder
}

// Reconciler carries out reverts. It is safe for concurrent use on different volumes.
type Reconciler struct {
	Config
	answered sync.Map // pvc.Handle to the last value of the annotation that has had an event
	pinned   sync.Map // pvc.Handle to the time of the last renewal of its pin
}

// Pending returns the volumes that have a request or an unfinished revert. Reconcile asks to be called
// again for as long as that is so.
func Pending(s *rules.State) map[pvc.Handle]bool {
	keys := map[pvc.Handle]bool{}
	for _, o := range s.Volumes {
		if o.Status.Revert.Active() || requestOf(s, o) != "" {
			keys[pvc.HandleOf(o)] = true
		}
	}
	return keys
}

// annotated returns the object that has the annotations and events of a volume: its claim, or the Volume.
func annotated(s *rules.State, o *v1alpha1.VolumeObject) rules.Object {
	key := o.Namespace + "/" + o.Spec.Claim
	if bound := s.Bound[key]; bound != nil && bound.UID == o.UID {
		return s.BoundClaims[key]
	}
	return o
}

func requestOf(s *rules.State, o *v1alpha1.VolumeObject) string {
	return annotated(s, o).GetAnnotations()[v1alpha1.AnnotationRevert]
}

// userName returns the name under which users know a volume.
func userName(s *rules.State, o *v1alpha1.VolumeObject) string {
	if claim, ok := annotated(s, o).(*corev1.PersistentVolumeClaim); ok {
		return claim.Name
	}
	return o.Name
}

// step is the next change of a revert.
type step func(context.Context) error

// planner chooses a step from the objects that one reader returns.
type planner struct {
	*Reconciler
	from  client.Reader
	state *rules.State
}

// Reconcile takes the next step for a volume. The cache decides only whether there is one.
func (r *Reconciler) Reconcile(ctx context.Context, h pvc.Handle) (reconcile.Result, error) {
	p := planner{r, r.Cached, r.State()}
	o, err := p.get(ctx, h)
	if err != nil {
		return reconcile.Result{}, err
	} else if o == nil || !o.Status.Revert.Active() && requestOf(p.state, o) == "" && !Pending(p.state)[h] {
		r.answered.Delete(h)
		r.pinned.Delete(h)
		return reconcile.Result{}, nil
	}
	errPin := r.renewPin(ctx, o)
	next, err := p.plan(ctx, o)
	if next != nil {
		p.from, next = r.Live, nil
		if o, err = p.get(ctx, h); o != nil {
			next, err = p.plan(ctx, o)
		}
	}
	if next != nil {
		ctx, span := r.Spans.Start(ctx, "controller.revert", trace.WithAttributes(telemetry.ObjectKey.String(h.Name)))
		err = next(ctx)
		telemetry.End(span, err)
	}
	return reconcile.Result{RequeueAfter: pollEvery}, errors.Join(err, errPin)
}

// get returns a copy of a Volume, or nil if it no longer exists.
func (p planner) get(ctx context.Context, h pvc.Handle) (*v1alpha1.VolumeObject, error) {
	o := &v1alpha1.VolumeObject{}
	if err := p.from.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, o); err != nil || o.ID() != h.ID {
		return nil, client.IgnoreNotFound(err)
	}
	return o.DeepCopy(), nil
}

func (p planner) member(ctx context.Context, namespace string, v v1alpha1.RevertVolume) (*v1alpha1.VolumeObject, error) {
	return p.get(ctx, pvc.Handle{Namespace: namespace, Name: v.Name, ID: v.ID})
}

// plan returns nil if there is nothing to do.
func (p planner) plan(ctx context.Context, o *v1alpha1.VolumeObject) (step, error) {
	s, request := &o.Status.Revert, requestOf(p.state, o)
	leads := s.Active() && s.Volumes[0].ID == o.ID()
	if leads && s.Phase != v1alpha1.RevertWriting {
		if next, err := p.catchUp(ctx, o); next != nil || err != nil {
			return next, err
		}
	}
	if leads && request != s.Request && s.Phase != v1alpha1.RevertWriting {
		return p.end(o, v1alpha1.RevertFailed, "it was canceled, because its annotation was removed or changed"), nil
	} else if next := p.answer(o, request); next != nil {
		return next, nil
	} else if leads {
		return p.lead(ctx, o)
	} else if s.Active() {
		return p.follow(ctx, o)
	}
	return nil, nil
}

// write stores a Volume as its next generation, and then records an event unless that is zero.
func (p planner) write(o *v1alpha1.VolumeObject, e rules.Event) step {
	return func(ctx context.Context) error {
		v := new(o.Volume()).Clone()
		if o.Status.Revert.Phase == v1alpha1.RevertSaving {
			volume.Evict(o, &v)
		}
		volume.Store(o, v, time.Now())
		if err := p.Live.Update(ctx, o, client.FieldValidation(metav1.FieldValidationStrict)); err != nil {
			return err
		}
		if e.Reason != "" {
			p.Record(ctx, annotated(p.state, o), e)
		}
		if !o.Status.Revert.Active() {
			p.releasePin(ctx, o)
		}
		return nil
	}
}

// end finishes the revert of one volume. why is the cause of a failure.
func (p planner) end(o *v1alpha1.VolumeObject, phase v1alpha1.RevertPhase, why string) step {
	s := &o.Status.Revert
	s.Phase, s.Message, s.Keeper = phase, fmt.Sprintf("%.900s", why), v1alpha1.RevertReport{}
	if phase == v1alpha1.RevertFailed {
		return p.write(o, rules.Event{Warning: true, Reason: ReasonFailed,
			Message: fmt.Sprintf("the revert to %s has failed, and the data is unchanged: %s", target(s), s.Message)})
	}
	return p.write(o, rules.Event{Reason: ReasonReverted, Message: fmt.Sprintf("the volume was reverted to %s; to undo that: "+
		"kubectl remora snapshot revert -n %s %s", target(s), o.Namespace, s.Safety)})
}

func target(s *v1alpha1.RevertStatus) string {
	name, at := s.Target()
	return name + at
}
