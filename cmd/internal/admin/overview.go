package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/overview"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
	"github.com/remora-storage/remora/webhook/spec"
)

// Overview returns the whole cluster, or only c.Namespace to a user who may not see more. It connects to the
// node plugins, but to no sidecar.
func (c *Cluster) Overview(ctx context.Context) (overview.Cluster, error) {
	from, only := &pager{Reader: c.Objects}, ""
	s, err := c.State(ctx)
	if apierrors.IsForbidden(err) {
		var volumes v1alpha1.VolumeObjectList
		var pods corev1.PodList
		only = c.Namespace
		err = cmp.Or(from.List(ctx, &volumes, client.InNamespace(only)), from.List(ctx, &pods, client.InNamespace(only)))
		s = &rules.State{Now: time.Now(), Volumes: diagnosis.Pointers(volumes.Items), Pods: diagnosis.Pointers(pods.Items)}
	}
	if err != nil {
		return overview.Cluster{}, err
	}
	var reports v1alpha1.List[v1alpha1.StorageReport]
	err = from.List(ctx, &reports, client.InNamespace(only))
	return newOverview(s, reports.Items, only), err
}

// newOverview summarizes a State. If only is set, the State has just the volumes and pods of that namespace.
func newOverview(s *rules.State, reports []v1alpha1.StorageReport, only string) overview.Cluster {
	all := overview.Cluster{Time: s.Now, Only: only, Findings: findingsOf(s, reports, only), Volumes: []overview.Volume{},
		Disks: disksOf(s), Teams: []overview.Team{}}
	backups, teams := map[string]overview.Backup{}, map[string]overview.Team{}
	for _, b := range diagnosis.CoverageOf(s.Volumes, s.Classes, s.Now) {
		backups[b.ID] = overview.Backup{State: b.State, Late: b.Overdue(s.Now), RecoveryPoint: b.RecoveryPoint.Time, Message: b.Message}
	}
	for _, o := range s.Volumes {
		v := volumeRow(s, o, only == "")
		v.Backup = backups[o.ID()]
		t := teams[o.Namespace]
		if t.Volumes++; !v.Healthy {
			t.Unhealthy++
		}
		t.Namespace, t.Size, t.Used = o.Namespace, health.AddSizes(t.Size, v.Size), health.AddSizes(t.Used, v.Used)
		all.Volumes, teams[o.Namespace] = append(all.Volumes, v), t
	}
	for _, report := range reports {
		if t, exists := teams[report.Namespace]; exists {
			t.Budget, t.Bucket = report.Status.Budget.Limit, report.Status.BucketBytes
			teams[report.Namespace] = t
		}
	}
	for _, name := range slices.Sorted(maps.Keys(teams)) {
		all.Teams = append(all.Teams, teams[name])
	}
	return all
}

// findingsOf diagnoses nodes and volumes itself, because the controller may be down. It takes the other findings
// from the controller's reports, which saves reading all events and claims.
func findingsOf(s *rules.State, reports []v1alpha1.StorageReport, only string) []finding.Finding {
	all, own := []finding.Finding{}, map[string]bool{}
	if only == "" {
		all = slices.Concat(diagnosis.Cluster(s, nil, func(*corev1.Pod, string) string { return "" }), diagnosis.MissedSnapshots(s))
	}
	for _, f := range all {
		own[f.About] = true
	}
	for _, report := range reports {
		for _, f := range report.Status.Findings {
			if !own[f.About] {
				all = append(all, finding.Finding{Level: finding.Level(f.Level), About: f.About, Text: f.Text, Fix: f.Fix})
			}
		}
	}
	if only == "" {
		diagnosis.Attribute(s, all)
	}
	all = slices.DeleteFunc(all, func(f finding.Finding) bool { return f.Level == finding.Fine })
	slices.SortStableFunc(all, finding.BySeverity)
	return append([]finding.Finding{}, finding.Group(all)...)
}

func disksOf(s *rules.State) []overview.Disk {
	all := []overview.Disk{}
	for _, m := range s.Contacts {
		name := health.ParseContact(m.Name, nil).Node
		switch n := s.Nodes[name]; {
		case n.Object == nil:
		case n.Report == nil && n.Down():
			all = append(all, overview.Disk{Node: name, Problem: "the node is not ready"})
		case n.Report == nil:
			all = append(all, overview.Disk{Node: name, Problem: "the node plugin does not respond"})
		default:
			for _, d := range n.Report.Disks {
				row := overview.Disk{Node: name, Path: d.Path, Used: d.Used, Free: d.Free, Promised: d.Committed, Capacity: d.Capacity}
				if d.Growth > 0 {
					row.DaysUntilFull = float64(d.Free) / float64(d.Growth)
				}
				if d.Fault != "" {
					row.Problem = d.Fault.Describe()
				} else if 100*float64(d.Used) > placement.FullPercent*float64(d.Used+d.Free) {
					row.Problem = "almost full"
				} else if d.Overcommitted() {
					row.Problem = "overcommitted"
				}
				all = append(all, row)
			}
		}
	}
	return all
}

// volumeRow summarizes a volume. reported means that s has the nodes' reports.
func volumeRow(s *rules.State, o *v1alpha1.VolumeObject, reported bool) overview.Volume {
	users := s.Users(o)
	v := overview.Volume{Namespace: o.Namespace, Name: o.Name, Claim: o.Spec.Claim, Workload: o.Status.Workload, Pods: len(users),
		Class: o.Spec.Class, Size: o.Spec.Size}
	status := StatusOf(o, nil)
	if reported {
		status, v.Used = StatusOf(o, s), int64(min(s.Usage(o).UsedBytes, uint64(o.Spec.Size)))
	}
	if percent, err := strconv.ParseInt(strings.TrimSuffix(status.Used, "%"), 10, 8); err == nil && v.Used == 0 {
		v.Used = o.Spec.Size / 100 * percent
	}
	v.State, v.Copies = string(status.State), status.Copies
	v.Healthy = status.State != v1alpha1.StateDegraded && status.State != v1alpha1.StateUnavailable
	if operation := volume.ActivityOf(o).Operation(); operation.Kind != "" {
		v.Operation = operation.String()
	}
	if v.Workload == "" && len(users) > 0 {
		v.Workload = cmp.Or(spec.WorkloadOf(&users[0].ObjectMeta), "Pod/"+users[0].Name)
	}
	return v
}
