package admin

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/volume/health"
)

func TestReportsOfOneNamespaceNameNoOther(t *testing.T) {
	c := tieredCluster(t, nil, nil)
	for _, name := range []string{"shop", "bank", "remora-system"} {
		require.NoError(t, c.Objects.Create(t.Context(), &corev1.Namespace{Name: name}))
	}
	kept := []doctor.Finding{{About: "pod shop/bank"}, {About: "node n1", Fix: "kubectl -n remora-system get pods"}}
	all := append([]doctor.Finding{{About: "pod bank/db"}, {About: "namespace bank"}, {About: "a pod in bank"},
		{About: "node n1", Text: "such as bank/data"}, {About: "node n1", Fix: "kubectl -n bank get pods"}}, kept...)
	got, err := c.withoutOtherNamespaces(t.Context(), "remora-system", all)
	require.NoError(t, err)
	require.Equal(t, kept, got)

	s := diagnosistest.Healthy()
	report := s.Nodes["n1"].Report
	report.Volumes = []string{"bank", s.Volumes[0].ID()}
	report.Replicas[health.ReplicaKey("bank", "1")], report.Blocked = health.Replica{}, []health.Blocked{{Volume: "bank"}}
	text, err := json.Marshal(nodeReports(s, "shop"))
	require.NoError(t, err)
	require.NotContains(t, string(text), "bank")
	require.Len(t, report.Replicas, 1)
	require.Len(t, report.Volumes, 1)
}
