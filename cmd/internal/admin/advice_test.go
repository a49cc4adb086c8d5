package admin

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

// healthy returns a cluster with db-0 on n1 and its replicas on n1 to n3.
func healthy() *rules.State {
	o := volumetest.Ready("db-0", "n1", "n2", "n3")
	o.Status.Copies = "3/3"
	s := &rules.State{Now: time.Now(), Volumes: []*v1alpha1.VolumeObject{o}, Nodes: map[string]rules.Node{},
		Pods: []*corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db-0", UID: "db-0"}}}}
	for _, node := range o.Status.Nodes {
		reports(status.InSync)(s, node)
	}
	return s
}

type fault func(s *rules.State, node string)

func reports(state string) fault {
	return func(s *rules.State, node string) {
		r := health.Replica{Hosted: status.Hosted{State: state}}
		if state == status.InSync {
			r.Leader = "1"
		}
		key := health.ReplicaKey(s.Volumes[0].ID(), volumetest.Replica(node))
		s.Nodes[node] = rules.Node{Object: &corev1.Node{},
			Report: &health.Node{Keeper: true, Replicas: map[string]health.Replica{key: r}}}
	}
}

func deleted(s *rules.State, node string) { delete(s.Nodes, node) }

func silent(s *rules.State, node string) { s.Nodes[node] = rules.Node{Object: &corev1.Node{}} }

func down(s *rules.State, node string) {
	silent(s, node)
	s.Nodes[node].Object.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeUnreachable}}
}

func examineVolume(s *rules.State) []doctor.Finding {
	e := &examination{State: s}
	e.volume(s.Volumes[0])
	return e.findings
}

// TestAdviceWithoutAQuorum checks the advice for every combination of faults on the nodes n2 and
// n3.
func TestAdviceWithoutAQuorum(t *testing.T) {
	faults := map[string]struct {
		apply fault
		fix   string // expected advice; %s is the node's name
	}{
		"deleted":   {deleted, "if %s still has its disk"},
		"down":      {down, "bring node %s back"},
		"silent":    {silent, "check the plugin on %s"},
		"unmounted": {reports(status.Missing), "mount the data disk of %s"},
		"no keeper": {reports(""), "check the keeper on %s"},
	}
	for a, first := range faults {
		for b, second := range faults {
			t.Run(a+", "+b, func(t *testing.T) {
				s := healthy()
				reports(status.Syncing)(s, "n1")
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

func TestRunningReplicasWithoutALeaderPointAtTheNetwork(t *testing.T) {
	s := healthy()
	for node := range s.Nodes {
		reports(status.Syncing)(s, node)
	}
	require.Contains(t, examineVolume(s)[0].Fix, "TCP port 9442")
}

func TestMissingReplicaIsReportedBeforeStatusUpdate(t *testing.T) {
	s := healthy()
	require.Empty(t, examineVolume(s))
	reports(status.Missing)(s, "n3")
	require.Contains(t, examineVolume(s)[0].Fix, "mount the data disk of n3")
}

func TestAdviceAndStatusNameTheDiskOfAReplica(t *testing.T) {
	s := healthy()
	s.Volumes[0].Status.Members[2].Disk = "disk-0-0a1b2c3d"
	reports(status.Missing)(s, "n3")
	require.Contains(t, examineVolume(s)[0].Fix, "add its path to the Helm value disks")
	s.Nodes["n3"].Report.Disks = []health.Disk{{ID: "0a1b2c3d", Path: "/mnt/nvme1"}}
	require.Contains(t, examineVolume(s)[0].Fix, "at /mnt/nvme1 on n3")
	require.Equal(t, "/mnt/nvme1", StatusOf(s.Volumes[0], s).Replicas[2].DiskPath)
}

func TestANetworkPolicyIsBlamedOnlyWhileTheSidecarIsCutOff(t *testing.T) {
	for name, c := range map[string]struct {
		n1, others string
		cutOff     []string // the nodes that the node plugin cannot reach either
		findings   int
	}{
		"cut off":               {status.Syncing, status.InSync, nil, 1},
		"the event is old":      {status.InSync, status.Syncing, nil, 0},
		"the disks are missing": {status.Syncing, status.Missing, nil, 0},
		"the node is cut off":   {status.Syncing, status.InSync, []string{"n2", "n3"}, 0},
	} {
		s := healthy()
		reports(c.n1)(s, "n1")
		s.Nodes["n1"].Report.Blocked = []health.Blocked{{Volume: s.Volumes[0].ID(), Pod: "db-0", CutOff: c.cutOff}}
		reports(c.others)(s, "n2")
		reports(c.others)(s, "n3")
		e := &examination{State: s}
		e.pod(s.Pods[0], []corev1.Event{{InvolvedObject: corev1.ObjectReference{UID: "db-0"}}}, nil)
		require.Len(t, e.findings, c.findings, name)
	}
}

func TestAPodOutsideTheRolloutIsNotToBeDeleted(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{appsv1.PodIndexLabel: "1"}}}
	var set appsv1.StatefulSet
	require.True(t, rollsOut(&set, pod))
	set.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(2))}
	require.False(t, rollsOut(&set, pod))
}

func TestStatusColumns(t *testing.T) {
	s := healthy()
	o := s.Volumes[0]
	o.Status.Used = "1%"
	for key, r := range s.Nodes["n1"].Report.Replicas {
		r.Usage = health.Usage{Bytes: 10, UsedBytes: 9, Inodes: 10, UsedInodes: 2}
		s.Nodes["n1"].Report.Replicas[key] = r
	}
	silent(s, "n3")
	s.Pods = nil
	v := StatusOf(o, s)
	require.Equal(t, []string{"90%", "20%", "", "", "Degraded", "Unknown"},
		[]string{v.Used, v.UsedInodes, v.Pod, v.Node, string(v.State), v.Replicas[2].State})

	o.Status.Summary.Pod = ""
	require.Empty(t, StatusOf(o, nil).Pod, "for a user who may not list pods")
}
