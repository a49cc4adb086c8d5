package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/workers"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// podWaitTimeout is how long a Snapshot waits for its pods to be running.
const podWaitTimeout = 2 * time.Minute

func finished(o *v1alpha1.Snapshot) bool {
	return o.Status.Phase == v1alpha1.SnapshotStored || o.Status.Phase == v1alpha1.SnapshotFailed ||
		o.Annotations[v1alpha1.AnnotationImported] != "" || o.Status.Phase == "" && volume.Restored(o)
}

func deleteRequested(o *v1alpha1.Snapshot) bool {
	return o.Annotations[v1alpha1.AnnotationDeleteData] == "true"
}

var errSnapshotDeleted = errors.New("the snapshot was deleted")

func (r *runner) reconcileSnapshot(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := &v1alpha1.Snapshot{}
	err := r.Cached.Get(ctx, req.NamespacedName, o)
	if o.Status.Phase == "" && volume.Restored(o) { // the bucket has its status
		r.listAgain(o.Namespace)
	}
	if err == nil && finished(o) && !deleteRequested(o) && lacksReady(o) {
		o = o.DeepCopy()
		setReady(o)
		err = r.Live.Status().Update(ctx, o)
	}
	if err != nil || finished(o) && !deleteRequested(o) {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.active.Store(o.UID, cancel)
	defer r.active.Delete(o.UID)
	return reconcile.Result{}, r.advance(ctx, o)
}

// startSpan starts the span of one call of advance. If that call finishes the Snapshot, end also
// records the root of its trace.
func (r *runner) startSpan(ctx context.Context, o *v1alpha1.Snapshot) (_ context.Context, end func(error)) {
	workflow, pending := telemetry.Snapshot(string(o.UID)), !finished(o)
	if pending {
		ctx = r.Spans.Join(ctx, workflow)
	}
	ctx, span := r.Spans.Start(ctx, "controller.snapshot", trace.WithAttributes(describe(o)...))
	return ctx, func(err error) {
		if pending && o.Status.Phase == v1alpha1.SnapshotFailed {
			err = errors.New(o.Status.Message)
		}
		if telemetry.End(span, err); pending && finished(o) {
			telemetry.End(r.Spans.Root(workflow, o.CreationTimestamp.Time, describe(o)...), err)
		}
	}
}

// advance moves a Snapshot to its next phase.
func (r *runner) advance(ctx context.Context, cached *v1alpha1.Snapshot) (err error) {
	// Ignore cancellation, because a Snapshot that is no longer wanted must still clean up a step
	// that was in progress.
	lasting, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	o := &v1alpha1.Snapshot{}
	if err := r.Live.Get(lasting, client.ObjectKeyFromObject(cached), o); err != nil || o.UID != cached.UID {
		return err
	}
	if finished(o) && !deleteRequested(o) {
		return nil
	}
	ctx, end := r.startSpan(ctx, o)
	defer func() { end(err) }()
	switch {
	case finished(o):
		return r.delete(ctx, o)
	case o.Status.Phase == v1alpha1.SnapshotTaking:
		g := r.resume(ctx, o)
		g.Pods = r.podsOf(o.Namespace).withClients(g.Pods, o.Spec)
		return r.fail(ctx, o, errors.Join(errors.New("the controller was interrupted while taking the snapshot"), g.RunAfter(ctx)))
	case o.Status.Phase == v1alpha1.SnapshotUploading:
		return r.store(ctx, o, r.resume(ctx, o))
	case datasource.IsBeingListed(o):
		return r.addUnmounted(ctx, o)
	case deleteRequested(o):
		return r.fail(ctx, o, errSnapshotDeleted)
	}
	g, err := r.take(ctx, o)
	if err != nil || o.Status.Phase != v1alpha1.SnapshotUploading {
		return err
	}
	return r.store(ctx, o, g)
}

// save writes the status with the given phase, even if ctx is canceled. It fails if another
// controller has changed the phase.
func (r *runner) save(ctx context.Context, o *v1alpha1.Snapshot, phase v1alpha1.SnapshotPhase) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	for was := o.Status.Phase; ; {
		var now v1alpha1.Snapshot
		if err := r.Live.Get(ctx, client.ObjectKeyFromObject(o), &now); err != nil {
			return err
		} else if now.UID != o.UID || now.Status.Phase != was {
			return fmt.Errorf("snapshot %s was changed concurrently; its phase is now %s", o.Name, now.Status.Phase)
		}
		o.Status.Phase = phase
		o.Status.Conditions = now.Status.Conditions
		now.Status = o.Status
		setReady(&now)
		if err := r.Live.Status().Update(ctx, &now); !apierrors.IsConflict(err) {
			return err
		}
	}
}

// fail marks a Snapshot as failed, unless an earlier attempt has stored it.
func (r *runner) fail(ctx context.Context, o *v1alpha1.Snapshot, why error) error {
	if g := r.storedEarlier(ctx, o); g != nil {
		o.Status.Reason, o.Status.Message = "", ""
		return r.saveImported(ctx, location{o.Namespace, o.Status.Class}, o, *g)
	}
	o.Status = v1alpha1.SnapshotStatus{Phase: o.Status.Phase, Message: rules.OneLine(why)}
	if !errors.Is(why, errSnapshotDeleted) {
		r.warn(context.WithoutCancel(ctx), o, "SnapshotFailed", why)
		r.snapshotRest(ctx, o)
	}
	return r.save(ctx, o, v1alpha1.SnapshotFailed)
}

func (r *runner) take(ctx context.Context, o *v1alpha1.Snapshot) (*group.Snapshot, error) {
	if err := spec.Join(append(spec.CheckSnapshot(o.Spec), spec.CheckSnapshotName(o.Name)...)); err != nil {
		return nil, r.fail(ctx, o, err)
	}
	if done, err := r.storeUnmounted(ctx, o); done || err != nil {
		return nil, err
	}
	endTurn, err := r.awaitTurn(ctx, o)
	if err != nil {
		return nil, err
	}
	defer endTurn()
	defer workers.SuspendDeadline(ctx)() // an interruption would fail the snapshot
	pods := r.podsOf(o.Namespace)
	chosen, class, err := pods.choose(ctx, o.Spec)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.As(err, new(transientError)) && time.Since(o.CreationTimestamp.Time) < podWaitTimeout:
		o.Status.Message = rules.OneLine(err)
		return nil, cmp.Or(r.save(ctx, o, v1alpha1.SnapshotPending), err)
	case err != nil:
		return nil, r.fail(ctx, o, err)
	}
	unlock, err := r.lockVolumes(o.Name, chosen)
	if err != nil {
		o.Status.Message = rules.OneLine(err)
		return nil, cmp.Or(r.save(ctx, o, v1alpha1.SnapshotPending), err)
	}
	defer unlock()
	return r.freeze(ctx, o, pods, chosen, class)
}

// freeze runs the hooks and freezes the chosen volumes.
func (r *runner) freeze(ctx context.Context, o *v1alpha1.Snapshot, pods *pods, chosen []group.Pod, class string,
) (_ *group.Snapshot, err error) {
	o.Status.Class, o.Status.Message = class, ""
	for _, p := range chosen {
		for _, v := range p.Volumes {
			o.Status.Volumes = append(o.Status.Volumes,
				v1alpha1.SnapshotVolume{Name: v.Name, ID: string(v.ID), Time: metav1.Now(), Node: pods.replicas[v.Name].node})
		}
	}
	if err := r.save(ctx, o, v1alpha1.SnapshotTaking); err != nil {
		return nil, err
	}
	g := r.groupOf(ctx, o, pods)
	g.Pods = chosen
	if err = telemetry.Step(ctx, "snapshot.take", g.Take); g.Held > 0 {
		r.Metrics.held.Observe(g.Held.Seconds())
	}
	if err == nil {
		if err = pods.checkIdle(ctx, len(g.Members)); err != nil {
			g.Discard(ctx)
		}
	}
	if err != nil && !hasHooks(o.Spec) && pods.idleReplicaLeft(ctx) { // the next attempt chooses another one
		o.Status = v1alpha1.SnapshotStatus{Phase: o.Status.Phase, Message: rules.OneLine(err)}
		return nil, cmp.Or(r.save(ctx, o, v1alpha1.SnapshotPending), err)
	} else if err != nil {
		return nil, r.fail(ctx, o, err)
	}
	describeClaims(r.State(), o.Namespace, g.Members)
	setStatus(&o.Status, g.Group)
	for i, v := range o.Status.Volumes {
		o.Status.Volumes[i].Node = pods.replicas[v.Name].node
	}
	if err = r.save(ctx, o, v1alpha1.SnapshotUploading); err != nil {
		g.Discard(ctx)
	}
	return g, err
}

func (r *runner) store(ctx context.Context, o *v1alpha1.Snapshot, g *group.Snapshot) error {
	err := errSnapshotDeleted
	switch {
	case deleteRequested(o):
	case r.State().Classes[o.Status.Class].Bucket.URL == "": // and no recovery key, even if the bucket returns
		err = fmt.Errorf("VolumeClass %s was deleted or has lost its bucket; fix: restore spec.bucket, and take "+
			"another snapshot", o.Status.Class)
	default:
		r.snapshotRest(ctx, o)
		err = telemetry.Step(ctx, "snapshot.store", g.Store)
	}
	switch {
	case err == nil:
	case ctx.Err() != nil && r.isGone(ctx, o): // no group would list what the volumes go on to upload
		g.Discard(ctx)
		return nil
	case ctx.Err() != nil && !deleteRequested(o):
		return err // the next worker resumes
	default:
		if cleanup := g.TryDiscard(ctx); cleanup != nil {
			return r.deferDeletion(ctx, o, cleanup)
		}
		return r.fail(ctx, o, err)
	}
	setStatus(&o.Status, g.Group)
	if hasLastingWarning(o) {
		o.Status.Reason = v1alpha1.SnapshotWarning
	} else {
		o.Status.Reason, o.Status.Message = "", ""
	}
	if err := r.save(ctx, o, v1alpha1.SnapshotStored); err != nil {
		return err
	}
	r.Record(ctx, o, rules.Event{Reason: "SnapshotStored",
		Message: "the snapshot is stored in the bucket of class " + o.Status.Class})
	if o.Labels[v1alpha1.LabelSchedule] == "" {
		return r.pruneByClass(ctx, o)
	}
	return r.prune(ctx, o)
}

// isGone reports whether the deletion of a Snapshot's object has canceled ctx.
func (r *runner) isGone(ctx context.Context, o *v1alpha1.Snapshot) bool {
	if !errors.Is(context.Cause(ctx), errSnapshotDeleted) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	var now v1alpha1.Snapshot
	err := r.Live.Get(ctx, client.ObjectKeyFromObject(o), &now)
	return apierrors.IsNotFound(err) || err == nil && now.UID != o.UID
}

func (r *runner) groupOf(ctx context.Context, o *v1alpha1.Snapshot, in *pods) *group.Snapshot {
	return &group.Snapshot{Hooks: o.Spec.Hooks, Full: o.Spec.Full, Runtime: in,
		Inventory: r.inventory(location{o.Namespace, o.Status.Class}),
		Name:      o.Name, Schedule: o.Labels[v1alpha1.LabelSchedule],
		Warn: func(err error) {
			r.warn(ctx, o, "SnapshotWarning", err)
			if !hasLastingWarning(o) {
				o.Status.Reason, o.Status.Message = reasonOf(err), rules.OneLine(err)
			} else if errors.Is(err, group.ErrWaiting) {
				o.Status.Reason = reasonOf(err) // a schedule prunes if the bucket is full
			}
			_ = r.save(ctx, o, o.Status.Phase) // the event also carries the warning
		}}
}

// reasonOf classifies a warning of package group.
func reasonOf(warning error) v1alpha1.SnapshotReason {
	switch {
	case !errors.Is(warning, group.ErrWaiting):
		return v1alpha1.SnapshotWarning
	case errors.Is(warning, bucket.ErrNoRoom), errors.Is(warning, snapshotapi.ErrBucketFull):
		return v1alpha1.SnapshotBucketFull
	}
	return v1alpha1.SnapshotUploadDelayed
}

// hasLastingWarning reports whether a Snapshot's message still applies once the snapshot is stored.
// The reason cannot tell, because it describes the upload while that waits.
func hasLastingWarning(o *v1alpha1.Snapshot) bool {
	return o.Status.Message != "" && o.Status.Reason != v1alpha1.SnapshotDeletionPending &&
		!strings.HasPrefix(o.Status.Message, group.ErrWaiting.Error()+": ")
}

// resume reconstructs an earlier worker's snapshot group from a Snapshot's status.
func (r *runner) resume(ctx context.Context, o *v1alpha1.Snapshot) *group.Snapshot {
	pods := r.podsOf(o.Namespace)
	g := r.groupOf(ctx, o, pods)
	g.Time, g.Consistency = o.Status.Time.UTC(), o.Status.Consistency
	for _, v := range o.Status.Volumes {
		m := inventory.Member{Volume: v.Name, ID: pack.Volume(v.ID), Time: v.Time.UTC(), Claim: v.Claim}
		pods.resumeClaim(v)
		p := pods.ownerOf(m, o.Status.Class)
		if last := len(g.Pods) - 1; last >= 0 && g.Pods[last].Name == p.Name {
			g.Pods[last].Volumes = append(g.Pods[last].Volumes, p.Volumes...)
		} else {
			g.Pods = append(g.Pods, p)
		}
		g.Members = append(g.Members, m)
	}
	return g
}

func setStatus(s *v1alpha1.SnapshotStatus, g inventory.Group) {
	s.Time, s.Consistency, s.Volumes = metav1.NewTime(g.Time), g.Consistency, nil
	for _, m := range g.Members {
		s.Volumes = append(s.Volumes, v1alpha1.SnapshotVolume{Name: m.Volume, ID: string(m.ID),
			Time: metav1.NewTime(m.Time), Number: uint64(m.Number), Bytes: m.Bytes, Claim: m.Claim})
	}
}

// delete deletes a Snapshot's data from the bucket, and then its object.
func (r *runner) delete(ctx context.Context, o *v1alpha1.Snapshot) error {
	if o.Status.Phase == v1alpha1.SnapshotStored {
		err := protection.NewGuard(r.Live, o.Namespace).CheckName(ctx, o.Name)
		if err == nil {
			err = deleteGroup(ctx, r.inventory(location{o.Namespace, o.Status.Class}), o.Name)
		}
		if errors.Is(err, inventory.ErrInUse) {
			// A request that stayed pending would later override deletionPolicy: Retain.
			r.warn(ctx, o, "DeletionRefused", err)
			patch := client.MergeFrom(o.DeepCopy())
			delete(o.Annotations, v1alpha1.AnnotationDeleteData)
			return r.Live.Patch(ctx, o, patch)
		}
		if err != nil && !errors.Is(err, catalogue.ErrNoSnapshot) {
			return r.deferDeletion(ctx, o, err)
		}
		r.Record(ctx, o, rules.Event{Reason: "SnapshotDeleted", Message: "the snapshot's data was deleted from the bucket"})
		return r.deleteObject(ctx, o)
	}
	err := r.deleteObject(ctx, o)
	// List the namespace's buckets again. The Snapshot may have failed because its name was taken,
	// and kept the group with that name from being imported.
	r.listAgain(o.Namespace)
	return err
}

// deleteGroup deletes a Snapshot's group. The Snapshot of an unmounted claim shares its data with the group
// of the claim's source. If that group is being deleted too, deleteGroup continues its deletion, because
// the object that began it may be gone.
func deleteGroup(ctx context.Context, in *inventory.Client, name string) error {
	if err := in.Delete(ctx, name); !errors.Is(err, catalogue.ErrInGroup) {
		return err
	}
	if err := in.Retire(ctx); err != nil {
		return err
	}
	return in.Delete(ctx, name)
}

// deferDeletion reports why a Snapshot's data is still in the bucket, and returns an error so that
// the Snapshot is reconciled again.
func (r *runner) deferDeletion(ctx context.Context, o *v1alpha1.Snapshot, why error) error {
	o.Status.Reason, o.Status.Message = v1alpha1.SnapshotDeletionPending, "deletion is pending: "+rules.OneLine(why)
	return cmp.Or(r.save(ctx, o, o.Status.Phase), why)
}

func (r *runner) deleteObject(ctx context.Context, o *v1alpha1.Snapshot) error {
	return client.IgnoreNotFound(r.Live.Delete(ctx, o.DeepCopy(), client.Preconditions{UID: &o.UID}))
}
