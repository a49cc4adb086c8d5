// Package standby gives each volume that exists in several clusters its role in this one, for the controller.
//
//	Importing -> Standby -> Promoting -> Active -> Demoting -> Standby
//	                                     Active -> Superseded -> Standby, only with --discard
//
// The catalog decides which site is active (packages catalogue and site), and the Volume follows it. The ID
// of the replica group is the site's token. Each intent is stored in the Volume before the bucket changes, so
// the controller may stop after any request.
//
//	import.go     a new standby gets the volume's ID and key
//	observe.go    the lag, and the detection of another active site
//	request.go    which requests are accepted
//	promotion.go  and demotion.go carry them out
package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// Reasons of the events about standbys.
const (
	ReasonStandby    = "VolumeIsStandby"
	ReasonPromoted   = "VolumePromoted"
	ReasonSuperseded = "VolumeSuperseded"
	ReasonRefused    = "StandbyRefused"
	ReasonForgotten  = "FormerSitesForgotten"
)

const (
	activeEvery = 10 * time.Second       // between two checks of an active volume
	busyEvery   = 250 * time.Millisecond // during a promotion or a demotion
	stepTimeout = 20 * time.Second       // for the bucket requests of one step
)

// Config holds the dependencies that the controller provides. All fields but Keys and Spans are required.
type Config struct {
	Live      client.Client
	Cached    client.Reader
	Namespace string              // the namespace in which Remora is installed
	State     func() *rules.State // the latest state of the cluster, read-only
	Inventory func(namespace, class string) *inventory.Client
	Keys      *volumekey.Service
	Record    func(context.Context, rules.Object, rules.Event)
	Spans     *telemetry.Recorder
}

// Reconciler maintains status.standby. It is safe for concurrent use on different volumes.
type Reconciler struct {
	Config
	sessions sync.Map // client.ObjectKey to *session
}

// session is what the Reconciler remembers about a volume while it has one token. Losing it only costs time.
type session struct {
	token     string
	catalog   *catalogue.Client
	tail      restore.Tail
	promotion site.Promotion
}

// Pending returns the volumes that have or need a role. Reconcile asks to be called again for as long as
// that is so.
func Pending(s *rules.State) map[client.ObjectKey]bool {
	return keysOf(s, func(o *v1alpha1.VolumeObject) bool { return o.Status.Standby.Role != "" || needsRole(s, o) })
}

// Requested returns the volumes that have a request.
func Requested(s *rules.State) map[client.ObjectKey]bool {
	return keysOf(s, func(o *v1alpha1.VolumeObject) bool {
		return metav1.HasAnnotation(o.ObjectMeta, v1alpha1.AnnotationStandby)
	})
}

func keysOf(s *rules.State, match func(*v1alpha1.VolumeObject) bool) map[client.ObjectKey]bool {
	keys := map[client.ObjectKey]bool{}
	for _, o := range s.Volumes {
		if match(o) {
			keys[client.ObjectKeyFromObject(o)] = true
		}
	}
	return keys
}

// needsRole reports whether the catalog of a volume without a role may get its first site.
func needsRole(s *rules.State, o *v1alpha1.VolumeObject) bool {
	class := s.Classes[o.Spec.Class]
	return class.Standby != nil && class.Bucket.URL != "" && o.Status.Phase == v1alpha1.VolumeReady && o.Status.Format >= v1alpha1.FormatStandby
}

// step is one reconciliation of a volume. Its methods change o, which is then written once.
type step struct {
	*Reconciler
	*session
	state  *rules.State
	o      *v1alpha1.VolumeObject
	status *v1alpha1.StandbyStatus // of o
	class  v1alpha1.VolumeClassSpec
	event  rules.Event // recorded after the write
	again  time.Duration
}

// Reconcile takes the next step for a volume.
func (r *Reconciler) Reconcile(ctx context.Context, key client.ObjectKey) (reconcile.Result, error) {
	was := &v1alpha1.VolumeObject{}
	err := r.Cached.Get(ctx, key, was)
	if role := was.Status.Standby.Role; role == v1alpha1.SitePromoting || role == v1alpha1.SiteDemoting {
		was = &v1alpha1.VolumeObject{} // these roles change the bucket, and may have ended
		err = r.Live.Get(ctx, key, was)
	}
	if err != nil {
		r.sessions.Delete(key)
		if apierrors.IsNotFound(err) && Pending(r.State())[key] { // an undelete before the next pass would trigger nothing
			return reconcile.Result{RequeueAfter: activeEvery}, nil
		}
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	s := &step{Reconciler: r, session: r.sessionOf(was), state: r.State(), o: was.DeepCopy(), again: activeEvery}
	s.status, s.class = &s.o.Status.Standby, s.state.Classes[was.Spec.Class]
	limited, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	s.status.Message = ""
	failure := s.run(limited)
	if failure != nil {
		s.catalog, s.status.Message = nil, rules.OneLine(failure) // the next client may use another keeper
	}
	s.updateLag(was)
	volume.ShowOperation(s.o)
	return reconcile.Result{RequeueAfter: s.again}, errors.Join(failure, s.write(ctx, was))
}

func (r *Reconciler) sessionOf(o *v1alpha1.VolumeObject) *session {
	known, _ := r.sessions.Load(client.ObjectKeyFromObject(o))
	s, _ := known.(*session)
	if s == nil || s.token != o.Status.Group {
		s = &session{token: o.Status.Group}
		r.sessions.Store(client.ObjectKeyFromObject(o), s)
	}
	return s
}

func (s *step) run(ctx context.Context) error {
	if s.state.Site == "" {
		return errors.New("cannot read the namespace kube-system, which identifies this site")
	} else if s.status.Role != "" {
		s.status.Site = s.state.Site
	}
	if text, requested := s.o.Annotations[v1alpha1.AnnotationStandby]; requested {
		return s.answer(ctx, text)
	}
	switch s.status.Role {
	case "":
		if needsRole(s.state, s.o) {
			s.status.Site = s.state.Site
			s.setRole(v1alpha1.SiteActive)
		} else {
			s.again = 0
		}
		return nil
	case v1alpha1.SiteImporting:
		return s.traced(ctx, "controller.import_standby", s.importVolume)
	case v1alpha1.SitePromoting:
		return s.traced(ctx, "controller.promote", s.promote)
	case v1alpha1.SiteDemoting:
		return s.traced(ctx, "controller.demote", s.demote)
	}
	return s.observe(ctx)
}

func (s *step) traced(ctx context.Context, name string, work func(context.Context) error) error {
	ctx, span := s.Spans.Start(ctx, name, trace.WithAttributes(telemetry.ObjectKey.String(s.o.Name)))
	s.again = busyEvery
	err := work(ctx)
	telemetry.End(span, err)
	return err
}

// store changes the volume and advances its generation, which invalidates earlier requests.
func (s *step) store(change func(*v1alpha1.Volume)) {
	v := new(s.o.Volume()).Clone()
	change(&v)
	volume.Store(s.o, v, time.Now())
}

func (s *step) setRole(role v1alpha1.SiteRole) {
	s.status.Role, s.again = role, busyEvery
	volume.Protect(s.o)
	s.store(func(*v1alpha1.Volume) {})
}

// write updates the Volume if it has changed, and then acts on a new role.
func (s *step) write(ctx context.Context, was *v1alpha1.VolumeObject) error {
	if equality.Semantic.DeepEqual(s.o, was) {
		return nil
	} else if err := s.Live.Update(ctx, s.o, client.FieldValidation(metav1.FieldValidationStrict)); err != nil {
		return err
	}
	if s.event.Reason != "" && s.o.Spec.Claim == "" {
		s.Record(ctx, s.o, s.event)
	} else if s.event.Reason != "" {
		s.Record(ctx, &corev1.PersistentVolumeClaim{Namespace: s.o.Namespace, Name: s.o.Spec.Claim,
			UID: types.UID(s.o.Labels[pvc.LabelUID])}, s.event)
	}
	if s.event.Reason == ReasonPromoted || s.event.Reason == ReasonSuperseded {
		return s.replacePods(ctx, was)
	}
	return nil
}

// replacePods deletes the pods of a volume that a controller will recreate. After a promotion, they may be on
// the wrong node, and the kubelet retries a mount only every two minutes. After the loss of the volume, they
// would keep serving stale data.
func (s *step) replacePods(ctx context.Context, was *v1alpha1.VolumeObject) (err error) {
	for _, pod := range s.state.Pods {
		uses := slices.ContainsFunc(pvc.Uses(pod), func(u pvc.Use) bool { return u.Claim == was.Spec.Claim })
		if pod.Namespace == was.Namespace && (uses || string(pod.UID) == was.Status.OwnerUID) && metav1.GetControllerOf(pod) != nil {
			err = errors.Join(err, client.IgnoreNotFound(s.Live.Delete(ctx, pod.DeepCopy(), client.Preconditions{UID: &pod.UID})))
		}
	}
	return err
}

func (s *step) name() string { return cmp.Or(s.o.Spec.Claim, s.o.Name) }
