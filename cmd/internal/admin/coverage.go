package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/plain"
)

// markCorrupt corrects the state of the volumes whose newest snapshot would not restore.
func markCorrupt(all []diagnosis.Coverage, scrubs ScrubResults) {
	for i, v := range all {
		if scrub := scrubs[v.ID]; scrub.Lost > 0 && v.State != diagnosis.CoverageNone {
			text, fix := scrub.Problem()
			all[i].State, all[i].Message = diagnosis.CoverageCorrupt, text+"; fix: "+fix
		}
	}
}

// Coverage prints the volumes whose newest snapshot is missing, overdue or corrupt, or all volumes. It returns
// the number of the former.
func (c *Cluster) Coverage(ctx context.Context, showAll, asJSON bool) (uncovered int, _ error) {
	var list v1alpha1.VolumeObjectList
	from := &pager{Reader: c.Objects}
	if err := from.List(ctx, &list, client.InNamespace(c.Namespace)); err != nil {
		return 0, err
	}
	if len(list.Items) == 0 && c.NamespaceIsDeleted(ctx) {
		return 0, fmt.Errorf("namespace %s does not exist; fix: choose one from kubectl get namespaces", c.Namespace)
	}
	var state rules.State
	_ = reader.ReadClasses(ctx, from, &state) // they only refine the messages
	all, counts := diagnosis.CoverageOf(diagnosis.Pointers(list.Items), state.Classes, time.Now()), map[string]int{}
	markCorrupt(all, c.ScrubResults(ctx))
	listed := []diagnosis.Coverage{}
	for _, v := range all {
		if counts[v.State]++; showAll || v.State != diagnosis.CoverageCurrent {
			listed = append(listed, v)
		}
	}
	if uncovered = len(all) - counts[diagnosis.CoverageCurrent]; asJSON {
		return uncovered, c.PrintJSON(map[string]any{"volumes": listed})
	}
	t := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	if len(listed) > 0 {
		fmt.Fprintln(t, "NAMESPACE\tVOLUME\tSTATE\tRECOVERY POINT\tSCHEDULE\tMESSAGE")
	}
	for _, v := range listed {
		point := "-"
		if !v.RecoveryPoint.IsZero() {
			point = v.RecoveryPoint.UTC().Format(time.RFC3339)
		}
		plain.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", v.Namespace, cmp.Or(v.Claim, v.Volume), v.State, point, cmp.Or(v.Schedule, "-"), v.Message)
	}
	plain.Fprintf(t, "Volumes: %d current, %d overdue, %d corrupt, %d without a snapshot.\n",
		counts[diagnosis.CoverageCurrent], counts[diagnosis.CoverageOverdue], counts[diagnosis.CoverageCorrupt], counts[diagnosis.CoverageNone])
	return uncovered, t.Flush()
}

// maxCoverageFindings limits the volumes that doctor names, because one cause can affect thousands.
const maxCoverageFindings = 10

// examineCoverage reports the schedules that fail, and the volumes that a schedule omits or has missed.
func examineCoverage(ctx context.Context, from client.Reader, s *rules.State) (all []doctor.Finding) {
	var schedules v1alpha1.List[v1alpha1.SnapshotSchedule]
	if err := from.List(ctx, &schedules); err != nil {
		return unreadable("snapshot schedules", err)
	}
	missed := diagnosis.MissedSnapshots(s)
	all = append(diagnosis.Schedules(schedules.Items), missed[:min(len(missed), maxCoverageFindings)]...)
	scheduled := slices.ContainsFunc(s.Volumes, func(o *v1alpha1.VolumeObject) bool { return o.Status.Backup.Schedule != "" })
	if more := len(missed) - maxCoverageFindings; more > 0 {
		all = append(all, doctor.Finding{Level: doctor.Warns, About: "snapshots", Text: fmt.Sprintf("%d more volumes miss scheduled snapshots", more),
			Fix: "list them: kubectl remora snapshot coverage --all"})
	} else if scheduled && len(all) == 0 {
		all = append(all, doctor.Finding{Level: doctor.Fine, About: "snapshots", Text: "no scheduled snapshot is overdue"})
	}
	return all
}

// NamespaceIsDeleted reports whether the API server confirms that c.Namespace does not exist.
func (c *Cluster) NamespaceIsDeleted(ctx context.Context) bool {
	return c.Namespace != "" && apierrors.IsNotFound(c.Objects.Get(ctx, client.ObjectKey{Name: c.Namespace}, &corev1.Namespace{}))
}
