package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/overview"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

// crowded returns a cluster with 200 volumes in 20 namespaces, whose node n3 is lost.
func crowded() *rules.State {
	s := diagnosistest.Healthy()
	first := s.Volumes[0]
	for i := 1; i < 200; i++ {
		o := volumetest.Ready(fmt.Sprint("db-", i), "n1", "n2", "n3")
		o.Namespace, o.Status.Copies, o.Status.Used = fmt.Sprint("team-", i%20), "3/3", "50%"
		for _, m := range o.Status.Members {
			replicas := s.Nodes[m.Node].Report.Replicas
			replicas[health.ReplicaKey(o.ID(), m.Replica)] = replicas[health.ReplicaKey(first.ID(), m.Replica)]
		}
		s.Volumes = append(s.Volumes, o)
	}
	for _, node := range first.Status.Nodes {
		s.Contacts = append(s.Contacts, &corev1.ConfigMap{Name: health.ContactName(node)})
	}
	diagnosistest.Down(s, "n3")
	return s
}

func TestALostNodeIsOneFinding(t *testing.T) {
	s := crowded()
	all := diagnosis.Cluster(s, nil, nil)
	diagnosis.Attribute(s, all)
	var text, complete strings.Builder
	require.ErrorIs(t, doctor.Report(&text, "text", all), doctor.ErrStops, "no controller runs")
	require.Contains(t, text.String(), "node n3: is not ready; affected volumes: 200")
	require.Equal(t, 4, strings.Count(text.String(), "\n"), text.String())
	require.ErrorIs(t, doctor.Report(&complete, "json", all), doctor.ErrStops)
	require.Equal(t, 200, strings.Count(complete.String(), `"cause": "node n3"`))
}

func TestAnOvercommittedDiskHasAProblem(t *testing.T) {
	s := crowded()
	s.Nodes["n1"].Report.Disks = []health.Disk{{Used: 1, Free: 99, Committed: 100, Capacity: 100},
		{Used: 1, Free: 99, Committed: 101, Capacity: 100}}
	disks := disksOf(s)
	require.Empty(t, disks[0].Problem)
	require.Equal(t, "overcommitted", disks[1].Problem)
}

func TestOverview(t *testing.T) {
	s := crowded()
	s.Nodes["n1"].Report.Disks = []health.Disk{{Path: "/a", Used: 95, Free: 5, Growth: 2, Committed: 70, Capacity: 90}}
	s.Volumes[1].Status.Backup = v1alpha1.BackupStatus{RecoveryPoint: metav1.NewTime(s.Now.Add(-time.Hour)), Deadline: metav1.Unix(1, 0)}
	report := v1alpha1.StorageReport{Namespace: "team-1", Status: v1alpha1.StorageReportStatus{
		Budget: v1alpha1.BudgetStatus{Limit: 20 << 30}, Findings: []v1alpha1.Finding{{Level: "stops", About: "pod team-1/p", Text: "waits"}}}}
	all := newOverview(s, []v1alpha1.StorageReport{report}, "")
	require.Equal(t, []overview.Disk{{Node: "n1", Path: "/a", Problem: "almost full", Used: 95, Free: 5, Promised: 70, Capacity: 90, DaysUntilFull: 2.5},
		{Node: "n3", Problem: "the node is not ready"}}, all.Disks)
	require.Contains(t, all.Teams, overview.Team{Namespace: "team-1", Volumes: 10, Unhealthy: 10, Size: 10 << 30,
		Used: 10 * (1 << 30 / 100 * 50), Budget: 20 << 30})
	require.Len(t, all.Volumes, 200)
	require.Equal(t, "Pod/db-0", all.Volumes[0].Workload)
	screen := all.String()
	require.Regexp(t, `(?s)pod team-1/p: waits.*node n3.*team-1/data-db-1 .* Overdue +1h0m0s`, screen)
	require.Less(t, strings.Count(screen, "\n"), 50, screen)
}
