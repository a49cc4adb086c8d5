package admin

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

func examineVolume(s *rules.State) []doctor.Finding { return diagnosis.Volume(s, s.Volumes[0]) }

func TestAdviceAndStatusNameTheDiskOfAReplica(t *testing.T) {
	s := diagnosistest.Healthy()
	s.Volumes[0].Status.Members[2].Disk = "disk-0-0a1b2c3d"
	diagnosistest.Reports(status.Missing)(s, "n3")
	require.Contains(t, examineVolume(s)[0].Fix, "add its path to the Helm value disks")
	s.Nodes["n3"].Report.Disks = []health.Disk{{ID: "0a1b2c3d", Path: "/mnt/nvme1"}}
	require.Contains(t, examineVolume(s)[0].Fix, "at /mnt/nvme1 on n3")
	require.Equal(t, "/mnt/nvme1", StatusOf(s.Volumes[0], s).Replicas[2].DiskPath)
}

func TestAPodOutsideTheRolloutIsNotToBeDeleted(t *testing.T) {
	pod := &corev1.Pod{Labels: map[string]string{appsv1.PodIndexLabel: "1"}}
	var set appsv1.StatefulSet
	require.True(t, rollsOut(&set, pod))
	set.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(2))}
	require.False(t, rollsOut(&set, pod))
}

func TestStatusColumns(t *testing.T) {
	s := diagnosistest.Healthy()
	o := s.Volumes[0]
	o.Status.Used = "1%"
	for key, r := range s.Nodes["n1"].Report.Replicas {
		r.Usage = health.Usage{Bytes: 10, UsedBytes: 9, Inodes: 10, UsedInodes: 2}
		s.Nodes["n1"].Report.Replicas[key] = r
	}
	diagnosistest.Silent(s, "n3")
	s.Pods = nil
	v := StatusOf(o, s)
	require.Equal(t, []string{"90%", "20%", "", "", "Degraded", "Unknown"},
		[]string{v.Used, v.UsedInodes, v.Pod, v.Node, string(v.State), v.Replicas[2].State})

	o.Status.Summary.Pod = ""
	require.Empty(t, StatusOf(o, nil).Pod, "for a user who may not list pods")
}

// TestAdviceWithoutAQuorum checks the advice for every combination of faults on the nodes n2 and
// n3.
func TestAdviceWithoutAQuorum(t *testing.T) {
	faults := map[string]struct {
		apply diagnosistest.Fault
		fix   string // expected advice; %s is the node's name
	}{
		"deleted":   {diagnosistest.Deleted, "if %s still has its disk"},
		"down":      {diagnosistest.Down, "bring node %s back"},
		"silent":    {diagnosistest.Silent, "check the plugin on %s"},
		"unmounted": {diagnosistest.Reports(status.Missing), "mount the data disk of %s"},
		"no keeper": {diagnosistest.Reports(""), "check the keeper on %s"},
	}
	for a, first := range faults {
		for b, second := range faults {
			t.Run(a+", "+b, func(t *testing.T) {
				s := diagnosistest.Healthy()
				diagnosistest.Reports(status.Syncing)(s, "n1")
				first.apply(s, "n2")
				second.apply(s, "n3")
				found := examineVolume(s)
				require.Len(t, found, 1)
				require.Contains(t, found[0].Fix, fmt.Sprintf(first.fix, "n2"))
				require.Contains(t, found[0].Fix, fmt.Sprintf(second.fix, "n3"))
				all := fmt.Sprint(found, StatusOf(s.Volumes[0], s).Problems)
				if a == "deleted" && b == "deleted" {
					require.Contains(t, found[0].Fix, "accept-loss")
				} else {
					require.NotContains(t, all, "accept-loss")
				}
				if a != "down" && b != "down" {
					require.NotContains(t, all, "bring")
				}
				require.Equal(t, a != "silent" && b != "silent", found[0].Level == doctor.Stops,
					"replicas run without their plugin")

				warning := lossWarning(s, s.Volumes[0], s.Volumes[0].Status.Members[0])
				require.Contains(t, warning, fmt.Sprintf(second.fix, "n3"))
				require.Equal(t, a == "down" || b == "down", len(downNodes(s, s.Volumes[0])) > 0)
			})
		}
	}
}
