package tenants

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/internal/cluster/undelete"
	"github.com/remora-storage/remora/internal/cluster/waiting"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// These limits keep a report far below the size limit of an object.
const (
	maxFindings = 100
	maxDeleted  = 1000
)

// tenant is what one round has found for a namespace.
type tenant struct {
	*corev1.Namespace
	budget   v1alpha1.BudgetStatus
	findings []finding.Finding
	deleted  []undelete.Deleted
}

// diagnose returns the namespaces that have opted in or have findings, and the pods that may wait for Remora.
func (r *reporter) diagnose(ctx context.Context, s *claims.State) (map[string]*tenant, []*corev1.Pod, error) {
	state := *s.State // ReadWaiting links it again
	unready := slices.DeleteFunc(slices.Concat(s.Pods, s.Uninjected), func(pod *corev1.Pod) bool { return !waiting.MayWait(pod) })
	objects, err := diagnosis.ReadWaiting(ctx, reader{r.Config}, &state, s.OwnNamespace, unready)
	if err != nil {
		return nil, nil, err
	}
	var schedules v1alpha1.List[v1alpha1.SnapshotSchedule]
	var buckets corev1.ConfigMap
	if err := errors.Join(r.Cached.List(ctx, &schedules), client.IgnoreNotFound(
		r.Cached.Get(ctx, client.ObjectKey{Namespace: v1alpha1.KeysNamespace, Name: health.BucketChecks}, &buckets))); err != nil {
		return nil, nil, err
	}
	all := map[string]*tenant{}
	of := func(name string) *tenant {
		if namespace := s.Namespaces[name]; namespace == nil || namespace.DeletionTimestamp != nil {
			return &tenant{}
		} else if all[name] == nil {
			all[name] = &tenant{Namespace: namespace}
		}
		return all[name]
	}
	for name, namespace := range s.Namespaces {
		if optedIn(namespace) {
			of(name)
		}
	}
	for _, f := range slices.Concat(waiting.Diagnose(objects), diagnosis.Tenants(&state, objects.Warnings, schedules.Items, buckets.Data)) {
		t := of(f.Namespace())
		t.findings = append(t.findings, f)
	}
	for _, o := range s.Volumes {
		t := of(o.Namespace)
		t.budget.Used = health.AddSizes(t.budget.Used, budget.SizeOf(o))
	}
	for _, d := range undelete.Recoverable(s.Tombstones, s.Tombstone) {
		// The volumes of an earlier namespace with this name are another tenant's.
		if t := all[d.Volume.Namespace]; t != nil && d.Volume.Status.NamespaceUID == string(t.UID) {
			t.deleted = append(t.deleted, d)
		}
	}
	for _, t := range all {
		t.budget.Limit, _ = s.Limits.Of(t.Namespace) // the volumes have a finding about an invalid one
	}
	return all, unready, nil
}

func (t *tenant) status(system string) v1alpha1.StorageReportStatus {
	status := v1alpha1.StorageReportStatus{System: system, Budget: t.budget}
	findings := slices.Clone(t.findings)
	slices.SortStableFunc(findings, finding.BySeverity)
	for _, f := range findings[:min(len(findings), maxFindings)] {
		status.Findings = append(status.Findings,
			v1alpha1.Finding{Level: string(f.Level), About: f.About, Text: fmt.Sprintf("%.2000s", f.Text), Fix: fmt.Sprintf("%.2000s", f.Fix)})
	}
	if more := len(findings) - maxFindings; more > 0 {
		status.Findings = append(status.Findings, v1alpha1.Finding{Level: string(findings[maxFindings].Level), About: "namespace " + t.Name,
			Text: fmt.Sprintf("has %d more findings", more), Fix: "fix those above first"})
	}
	for _, d := range t.deleted[:min(len(t.deleted), maxDeleted)] {
		status.Deleted = append(status.Deleted, d.Summary())
	}
	return status
}

// errRetry means that a request is examined again in the next round.
var errRetry = errors.New("not decided yet")

// undelete carries out the request in the annotation v1alpha1.AnnotationUndelete.
func (r *reporter) undelete(ctx context.Context, s *claims.State, t *tenant, request string) error {
	id, _, _ := strings.Cut(request, "/")
	if slices.ContainsFunc(s.Volumes, func(o *v1alpha1.VolumeObject) bool {
		return o.ID() == id && o.Namespace == t.Name && volume.IsRevived(o) && o.DeletionTimestamp == nil
	}) {
		return nil // the outcome of an earlier attempt was not stored
	}
	i := slices.IndexFunc(t.deleted, func(d undelete.Deleted) bool { return d.Volume.ID() == id })
	if i < 0 {
		return fmt.Errorf("namespace %s has no recoverable volume with the ID %.64q", t.Name, id)
	}
	d := t.deleted[i]
	if account := s.Accounts()[t.Name]; account != nil && account.Limit > 0 {
		if err := account.Reserve(map[string]int64{d.Volume.Name: budget.SizeOf(d.Volume)}); err != nil {
			return err
		}
		reservations, store := account.Reservations(), r.Live.Update
		if reservations.ResourceVersion == "" {
			store = func(ctx context.Context, o client.Object, _ ...client.UpdateOption) error {
				return r.Live.Create(ctx, o)
			}
		}
		if store(ctx, reservations) != nil {
			return errRetry
		}
	}
	err := d.Recover(ctx, r.Live, t.Namespace)
	if apierrors.IsConflict(err) || apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err) || ctx.Err() != nil {
		return errRetry
	}
	return err
}

// reader gives package diagnosis the objects that the controller caches, and reads the rarely needed ones.
type reader struct{ Config }

// Get implements client.Reader.
func (r reader) Get(ctx context.Context, key client.ObjectKey, into client.Object, options ...client.GetOption) error {
	return r.Cached.Get(ctx, key, into, options...)
}

// List implements client.Reader. A kind that the API server does not serve has no objects.
func (r reader) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	from := r.Cached
	switch list.(type) {
	case *metav1.PartialObjectMetadataList:
		return errors.ErrUnsupported // the names of keys do not concern tenants
	case *appsv1.StatefulSetList, *appsv1.ReplicaSetList, *appsv1.DaemonSetList, *batchv1.JobList:
		from = r.Live
	case *corev1.EventList:
		if _, warnings := new(client.ListOptions).ApplyOptions(options).FieldSelector.RequiresExactMatch("type"); warnings {
			options = nil
		} else {
			from = r.Live
		}
	}
	if err := from.List(ctx, list, options...); !apimeta.IsNoMatchError(err) {
		return err
	}
	return nil
}
