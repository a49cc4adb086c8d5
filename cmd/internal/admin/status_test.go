package admin

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

// TestStatusShowsTheSettingsInEffect checks that status shows what the sidecar reports, and not what
// the class has requested since.
func TestStatusShowsTheSettingsInEffect(t *testing.T) {
	s := diagnosistest.Healthy()
	o := s.Volumes[0]
	s.Classes = map[string]v1alpha1.VolumeClassSpec{o.Spec.Class: {Durability: v1alpha1.DurabilityWrite}}
	replicas, key := s.Nodes["n1"].Report.Replicas, health.ReplicaKey(o.ID(), volumetest.Replica("n1"))
	owner := replicas[key]
	owner.Settings = &health.Settings{ConcurrentDirectIO: true}
	replicas[key] = owner

	var table strings.Builder
	require.NoError(t, (&Cluster{Out: &table}).printStatus([]VolumeStatus{StatusOf(o, s)}))
	require.Regexp(t, `COPIES +DURABILITY +DIRECT-IO +REPLICAS\n.* 3/3 +fsync +concurrent +n1 InSync`, table.String())
	text, err := json.Marshal(StatusOf(o, s))
	require.NoError(t, err)
	require.Contains(t, string(text), `"durability":"fsync","directIO":"concurrent"`)

	s.Pods = nil
	require.Empty(t, StatusOf(o, s).Durability, "a report outlives its pod by a few seconds")
}

func TestStatusMarksRawDevices(t *testing.T) {
	s := diagnosistest.Healthy()
	o := s.Volumes[0]
	for _, raw := range []bool{false, true} {
		if raw {
			o.Spec.FS = v1alpha1.FSNone
		}
		var table strings.Builder
		require.NoError(t, (&Cluster{Out: &table}).printStatus([]VolumeStatus{StatusOf(o, s)}))
		require.Equal(t, raw, strings.Contains(table.String(), " (raw) "), table.String())
		text, err := json.Marshal(StatusOf(o, s))
		require.NoError(t, err)
		require.Equal(t, raw, strings.Contains(string(text), `"raw":true`), string(text))
	}
}

func TestStatusPrefersNodeReports(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2", "n3")
	o.Status.Copies = "3/3"
	v := StatusOf(o, &rules.State{})
	require.Equal(t, "0/3", v.Copies)
	require.Contains(t, v.Problems[0], "writes are blocked")
	require.Empty(t, v.Pod, "it is gone")
}
