package diagnosis

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

func examineVolume(s *rules.State) []finding.Finding { return Volume(s, s.Volumes[0]) }

func TestRunningReplicasWithoutALeaderPointAtTheNetwork(t *testing.T) {
	s := diagnosistest.Healthy()
	for node := range s.Nodes {
		diagnosistest.Reports(status.Syncing)(s, node)
	}
	require.Contains(t, examineVolume(s)[0].Fix, "TCP port 9442")
}

func TestMissingReplicaIsReportedBeforeStatusUpdate(t *testing.T) {
	s := diagnosistest.Healthy()
	require.Empty(t, examineVolume(s))
	diagnosistest.Reports(status.Missing)(s, "n3")
	require.Contains(t, examineVolume(s)[0].Fix, "mount the data disk of n3")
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
		s := diagnosistest.Healthy()
		diagnosistest.Reports(c.n1)(s, "n1")
		s.Nodes["n1"].Report.Blocked = []health.Blocked{{Volume: s.Volumes[0].ID(), Pod: "db-0", CutOff: c.cutOff}}
		diagnosistest.Reports(c.others)(s, "n2")
		diagnosistest.Reports(c.others)(s, "n3")
		e := &examination{State: s}
		e.pod(s.Pods[0], []corev1.Event{{InvolvedObject: corev1.ObjectReference{UID: "db-0"}}}, nil)
		require.Len(t, e.findings, c.findings, name)
	}
}
