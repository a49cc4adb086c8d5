package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
)

// reportAge is longer than the controller takes to update the reports again.
const reportAge = 30 * time.Second

// IsTenant reports whether the user may see only some namespaces, and so depends on their StorageReports.
func (c *Cluster) IsTenant(ctx context.Context) bool {
	_, err := c.system(ctx)
	return apierrors.IsForbidden(err)
}

// storedReport returns the namespace's StorageReport, which may be outdated.
func (c *Cluster) storedReport(ctx context.Context) (*v1alpha1.StorageReport, error) {
	report := &v1alpha1.StorageReport{}
	err := c.Objects.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: v1alpha1.ReportName}, report)
	if apimeta.IsNoMatchError(err) || apierrors.IsNotFound(err) {
		err = fmt.Errorf("namespace %s has no StorageReport, because it has not opted in, or Remora's controller is not running; "+
			"fix: ask an administrator to run kubectl label namespace %[1]s remora.dev/injection=enabled, or kubectl remora doctor", c.Namespace)
	}
	return report, err
}

// currentReport waits until the controller has updated all reports, and returns that of the namespace.
func (c *Cluster) currentReport(ctx context.Context) (*v1alpha1.StorageReport, error) {
	if c.Namespace == "" {
		return nil, errors.New("only an administrator may see all namespaces; fix: name your namespace with -n, instead of -A")
	}
	report, err := c.storedReport(ctx)
	if err != nil {
		return nil, err
	}
	var first *metav1.MicroTime
	renewed, err := Await(ctx, reportAge, func() (_ bool, err error) {
		var lease coordinationv1.Lease
		if report.Status.System == "" { // the controller has just created it
			report, err = c.storedReport(ctx)
			return false, err
		}
		err = c.Objects.Get(ctx, client.ObjectKey{Namespace: report.Status.System, Name: v1alpha1.ReportLease}, &lease)
		if first == nil {
			first = lease.Spec.RenewTime
		}
		return !first.Equal(lease.Spec.RenewTime), client.IgnoreNotFound(err)
	})
	if err == nil && !renewed {
		err = fmt.Errorf("the controller has not checked the namespace within %v, so new volumes and failovers probably wait, too; "+
			"fix: ask an administrator to run kubectl remora doctor", reportAge)
	}
	if err != nil {
		return nil, err
	}
	return c.storedReport(ctx)
}

// ExamineNamespace returns the controller's findings about the namespace.
func (c *Cluster) ExamineNamespace(ctx context.Context) ([]doctor.Finding, error) {
	report, err := c.currentReport(ctx)
	if err != nil {
		return nil, fmt.Errorf("nothing was checked: %w", err)
	}
	var all []doctor.Finding
	for _, f := range report.Status.Findings {
		all = append(all, doctor.Finding{Level: doctor.Level(f.Level), About: f.About, Text: f.Text, Fix: f.Fix})
	}
	if !slices.ContainsFunc(all, func(f doctor.Finding) bool { return f.Level != doctor.Fine }) {
		all = append(all, doctor.Finding{Level: doctor.Fine, About: "namespace " + c.Namespace,
			Text: "its volumes have all their replicas, no scheduled snapshot is overdue, and no pod has waited long for a volume"})
	}
	budget := doctor.Finding{Level: doctor.Fine, About: "budget", Text: describeBudget(report.Status.Budget)}
	if b := report.Status.Budget; b.Limit > 0 && b.Used >= b.Limit {
		budget.Level, budget.Fix = doctor.Warns, "before you create or grow a volume, delete another, or ask an administrator to raise "+
			"the namespace's annotation "+v1alpha1.AnnotationBudget
	}
	return append(all, budget), nil
}

func describeBudget(b v1alpha1.BudgetStatus) string {
	if b.Limit == 0 {
		return "the sizes of the volumes add up to " + v1alpha1.FormatSize(b.Used) + ", without a limit"
	}
	return fmt.Sprintf("the sizes of the volumes add up to %s of the allowed %s", v1alpha1.FormatSize(b.Used), v1alpha1.FormatSize(b.Limit))
}

// lastWarning returns the message of an object's newest event with a reason, or "" if there is none.
func (c *Cluster) lastWarning(ctx context.Context, o client.Object, reason string) (string, error) {
	var events corev1.EventList
	err := c.Objects.List(ctx, &events, client.InNamespace(o.GetNamespace()),
		client.MatchingFields{"reason": reason, "involvedObject.uid": string(o.GetUID())})
	if len(events.Items) == 0 {
		return "", err
	}
	return slices.MaxFunc(events.Items, func(a, b corev1.Event) int {
		return cmp.Or(a.LastTimestamp.Compare(b.LastTimestamp.Time), cmp.Compare(len(a.ResourceVersion), len(b.ResourceVersion)),
			cmp.Compare(a.ResourceVersion, b.ResourceVersion))
	}).Message, nil
}
