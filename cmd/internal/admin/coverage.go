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
	"github.com/remora-storage/remora/internal/cluster/controller"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume"
)

// The states of a volume's backup.
const (
	coverageNone    = "None"    // no snapshot is stored
	coverageOverdue = "Overdue" // the newest snapshot is older than its schedule allows
	coverageCorrupt = "Corrupt" // the newest snapshot uses packs that the bucket has lost
	coverageCurrent = "Current"
)

// volumeCoverage is one row of `kubectl remora snapshot coverage`.
type volumeCoverage struct {
	Namespace string `json:"namespace"`
	Volume    string `json:"volume"`
	Claim     string `json:"claim,omitempty"`
	Class     string `json:"class"`
	State     string `json:"state"`
	v1alpha1.BackupStatus
	id string
}

// coverageOf returns the backup state of the volumes that have data. classes is nil if it is unknown.
func coverageOf(volumes []*v1alpha1.VolumeObject, classes map[string]v1alpha1.VolumeClassSpec, now time.Time) (all []volumeCoverage) {
	for _, o := range volumes {
		if !volume.NeedsBackup(o) || o.Spec.Class == v1alpha1.LocalBucketName { // which holds the backups
			continue
		}
		v := volumeCoverage{o.Namespace, o.Name, o.Spec.Claim, o.Spec.Class, coverageCurrent, o.Status.Backup, o.ID()}
		overdue := v.Overdue(now)
		if v.RecoveryPoint.IsZero() {
			v.State = coverageNone
		} else if overdue {
			v.State = coverageOverdue
		}
		switch class := classes[v.Class]; {
		case v.Message != "":
		case overdue:
			v.Message = "a snapshot was expected by " + v.Deadline.UTC().Format(time.RFC3339)
		case v.Schedule != "" && v.State == coverageNone:
			v.Message = "the first snapshot is expected by " + v.Deadline.UTC().Format(time.RFC3339)
		case v.Schedule != "":
		case classes != nil && class.Bucket.URL == "" && v.State == coverageNone:
			v.Message = "VolumeClass " + v.Class + " has no bucket"
		case class.Ship != "":
			v.Message = "no schedule covers the volume, but its class ships the log"
		default:
			v.Message = "no schedule covers the volume"
		}
		all = append(all, v)
	}
	slices.SortFunc(all, func(a, b volumeCoverage) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(cmp.Or(a.Claim, a.Volume), cmp.Or(b.Claim, b.Volume)))
	})
	return all
}

// markCorrupt corrects the state of the volumes whose newest snapshot would not restore.
func markCorrupt(all []volumeCoverage, scrubs ScrubResults) {
	for i, v := range all {
		if scrub := scrubs[v.id]; scrub.Lost > 0 && v.State != coverageNone {
			text, fix := scrub.Problem()
			all[i].State, all[i].Message = coverageCorrupt, text+"; fix: "+fix
		}
	}
}

// Coverage prints the volumes whose newest snapshot is missing, overdue or corrupt, or all volumes. It returns
// the number of the former.
func (c *Cluster) Coverage(ctx context.Context, showAll, asJSON bool) (uncovered int, _ error) {
	var list v1alpha1.VolumeObjectList
	from := &pager{Reader: c.Objects}
	if err := from.List(ctx, &list, client.InNamespace(c.Namespace)); apierrors.IsForbidden(err) && c.Namespace == "" {
		return 0, fmt.Errorf("%w; fix: name your namespace with -n", err)
	} else if err != nil {
		return 0, err
	}
	if len(list.Items) == 0 && c.NamespaceIsDeleted(ctx) {
		return 0, fmt.Errorf("namespace %s does not exist; fix: choose one from kubectl get namespaces", c.Namespace)
	}
	var state rules.State
	_ = controller.ReadClasses(ctx, from, &state) // they only refine the messages
	all, counts := coverageOf(pointers(list.Items), state.Classes, time.Now()), map[string]int{}
	markCorrupt(all, c.ScrubResults(ctx))
	listed := []volumeCoverage{}
	for _, v := range all {
		if counts[v.State]++; showAll || v.State != coverageCurrent {
			listed = append(listed, v)
		}
	}
	if uncovered = len(all) - counts[coverageCurrent]; asJSON {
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
		counts[coverageCurrent], counts[coverageOverdue], counts[coverageCorrupt], counts[coverageNone])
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
	for _, o := range schedules.Items {
		if !o.Spec.Suspend && o.Status.Message != "" {
			all = append(all, doctor.Finding{Level: doctor.Warns, About: "schedule " + o.Namespace + "/" + o.Name, Text: o.Status.Message,
				Fix: "remove the cause; to see which volumes are affected: kubectl remora snapshot coverage --all -n " + o.Namespace})
		}
	}
	troubled := slices.DeleteFunc(slices.Clone(s.Volumes), func(o *v1alpha1.VolumeObject) bool {
		return o.Status.Backup.Message == "" && !o.Status.Backup.Overdue(s.Now)
	})
	rows := coverageOf(troubled, s.Classes, s.Now)
	for _, v := range rows[:min(len(rows), maxCoverageFindings)] {
		name, state := cmp.Or(v.Claim, v.Volume), "has no snapshot"
		if v.State != coverageNone {
			state = "has had no snapshot since " + v.RecoveryPoint.UTC().Format(time.RFC3339)
		}
		all = append(all, doctor.Finding{Level: doctor.Warns, About: "volume " + v.Namespace + "/" + name, Text: state + ": " + v.Message,
			Fix: fmt.Sprintf("remove the cause; to see the attempts: kubectl remora snapshot list %s -n %s", name, v.Namespace)})
	}
	scheduled := slices.ContainsFunc(s.Volumes, func(o *v1alpha1.VolumeObject) bool { return o.Status.Backup.Schedule != "" })
	if more := len(rows) - maxCoverageFindings; more > 0 {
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
