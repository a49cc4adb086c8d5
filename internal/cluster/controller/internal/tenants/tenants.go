// Package tenants lets the users of a namespace see what only the controller can: it keeps each namespace's
// StorageReport current, records why pods wait as events, and undeletes volumes on request.
//
// A round diagnoses the whole cluster, as doctor does for an administrator, and then gives each namespace the
// findings about its own objects. The Lease v1alpha1.ReportLease is renewed only after a complete round.
package tenants

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/sync/errgroup"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/webhook/spec"
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Live client.Client
	// Cached has the events of type Warning, and no others.
	Cached client.Reader
	State  func() *claims.State // returns nil until this controller is the leader
	Record func(context.Context, rules.Object, rules.Event)
	// Bucket opens a namespace's part of the bucket of a class.
	Bucket func(namespace, class string, cfg bucket.Config) *bucket.Bucket
	Logger *slog.Logger
}

const (
	// The pause between two rounds is restFactor times the duration of the diagnosis, within these bounds.
	minPause, maxPause = 2 * time.Second, 20 * time.Second
	restFactor         = 20
	roundTimeout       = time.Minute

	// ReasonWaiting is the reason of the event that explains why a pod does not start or stop.
	ReasonWaiting = "WaitingForVolume"
	// eventInterval is how often such an event is repeated. The API server keeps events for an hour.
	eventInterval = 30 * time.Minute
)

type reporter struct {
	Config
	told  map[string]time.Time // when each event was recorded
	space bucketSpace
}

// Run runs rounds until ctx is canceled.
func Run(ctx context.Context, cfg Config) {
	r := &reporter{Config: cfg, told: map[string]time.Time{}, space: bucketSpace{open: cfg.Bucket, measured: map[string]measurement{}}}
	var measuring sync.WaitGroup
	defer measuring.Wait()
	measuring.Go(func() {
		for backoff.Sleep(ctx, measurePause) {
			if s := cfg.State(); s != nil {
				r.space.update(ctx, usesOf(s.Volumes, s.Classes))
			}
		}
	})
	for pause, lastErr := minPause/4, ""; backoff.Sleep(ctx, pause); {
		s := cfg.State()
		if s == nil {
			continue
		}
		var diagnosed time.Duration
		err := panics.Catch(func() (err error) { diagnosed, err = r.round(ctx, s); return err })
		if pause = min(max(restFactor*diagnosed, minPause), maxPause); err == nil {
			lastErr = ""
		} else if ctx.Err() == nil && err.Error() != lastErr {
			lastErr = err.Error()
			cfg.Logger.Warn("cannot update the reports for tenants, retrying", "err", rules.OneLine(err))
		}
	}
}

func (r *reporter) round(ctx context.Context, s *claims.State) (diagnosed time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	began := time.Now()
	all, unready, err := r.diagnose(ctx, s)
	if diagnosed = time.Since(began); err != nil {
		return diagnosed, err
	}
	r.explainPods(ctx, all, unready)
	var stored v1alpha1.List[v1alpha1.StorageReport]
	if err := r.Cached.List(ctx, &stored); err != nil {
		return diagnosed, fmt.Errorf("list StorageReports (apply the CRDs of this version): %w", err)
	}
	reports := map[string]*v1alpha1.StorageReport{}
	for i := range stored.Items {
		if report := &stored.Items[i]; report.Name == v1alpha1.ReportName {
			reports[report.Namespace] = report
		}
	}
	var writes errgroup.Group
	writes.SetLimit(8)
	for name, t := range all {
		writes.Go(func() error { return r.publish(ctx, s, t, reports[name]) })
	}
	for name, report := range reports {
		if all[name] == nil {
			writes.Go(func() error { return client.IgnoreNotFound(r.Live.Delete(ctx, report.DeepCopy())) })
		}
	}
	if err := writes.Wait(); err != nil {
		return diagnosed, err
	}
	lease := &coordinationv1.Lease{Namespace: s.OwnNamespace, Name: v1alpha1.ReportLease}
	_, err = controllerutil.CreateOrUpdate(ctx, r.Live, lease, func() error {
		lease.Spec.RenewTime = new(metav1.NowMicro())
		return nil
	})
	return diagnosed, err
}

// publish carries out a tenant's request, and stores its report if that has changed.
func (r *reporter) publish(ctx context.Context, s *claims.State, t *tenant, stored *v1alpha1.StorageReport) error {
	report := stored.DeepCopy()
	if stored == nil {
		report = &v1alpha1.StorageReport{Namespace: t.Name, Name: v1alpha1.ReportName}
		if err := r.Live.Create(ctx, report); err != nil {
			return ignoreOutdated(err)
		}
	}
	status := t.status(s.OwnNamespace)
	status.Undelete = report.Status.Undelete
	status.BucketBytes = r.space.bytes(t.Name)
	if request := report.Annotations[v1alpha1.AnnotationUndelete]; request != "" && request != status.Undelete.Request {
		switch err := r.undelete(ctx, s, t, request); {
		case err == nil:
			status.Undelete = v1alpha1.RequestOutcome{Request: request}
		case !errors.Is(err, errRetry):
			status.Undelete = v1alpha1.RequestOutcome{Request: request, Refusal: err.Error()}
		}
	}
	if equality.Semantic.DeepEqual(status, report.Status) {
		return nil
	}
	report.Status = status
	return ignoreOutdated(r.Live.Status().Update(ctx, report))
}

// ignoreOutdated drops the errors that a tenant can cause, so that it cannot hold back the Lease for the others.
func ignoreOutdated(err error) error {
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) || apierrors.IsRequestEntityTooLargeError(err) ||
		apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) || apierrors.IsForbidden(err) && strings.Contains(err.Error(), "quota") {
		return nil
	}
	return err
}

// explainPods records the findings about waiting pods as their events.
func (r *reporter) explainPods(ctx context.Context, all map[string]*tenant, unready []*corev1.Pod) {
	maps.DeleteFunc(r.told, func(_ string, at time.Time) bool { return time.Since(at) > eventInterval })
	for _, pod := range unready {
		t := all[pod.Namespace]
		if t == nil {
			continue
		}
		i := slices.IndexFunc(t.findings, func(f finding.Finding) bool { return f.About == "pod "+pod.Namespace+"/"+pod.Name })
		if i < 0 {
			continue
		}
		f := t.findings[i]
		// A text that differs only in a duration or a count is the same.
		key := string(pod.UID) + strings.Join(strings.FieldsFunc(f.Text, func(c rune) bool { return unicode.IsDigit(c) || strings.ContainsRune("hms", c) }), "")
		if _, told := r.told[key]; !told {
			r.told[key] = time.Now()
			r.Record(ctx, pod, rules.Event{Warning: true, Reason: ReasonWaiting,
				Message: fmt.Sprintf("%.1000s", strings.TrimSuffix(f.Text+"; fix: "+f.Fix, "; fix: "))})
		}
	}
}

// optedIn reports whether pods of a namespace get sidecars.
func optedIn(namespace *corev1.Namespace) bool {
	return namespace.Labels[spec.Domain+"/injection"] == "enabled"
}
