package spec

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestDataPathSettings(t *testing.T) {
	remote := v1alpha1.ClusterPolicy{Locality: v1alpha1.LocalityPreferred}
	for want, s := range map[bool]v1alpha1.VolumeClassSpec{
		false: {PeerReads: "whenSlow", RemoteWrites: "durable"},
		true:  {PeerReads: "whenBusy", RemoteWrites: "pipelined", DirectIO: "serial", ClusterPolicy: remote},
	} {
		class, problems := NewClass("own", s)
		require.Empty(t, problems)
		pod, problems := Parse(map[string]string{KeyVolumes: "data", "data.remora.dev/size": "1Gi"}, Classes{"own": class}, "own")
		require.Empty(t, problems)
		v, err := ParseVolumeFlag(pod.Volumes[0].Flag())
		require.NoError(t, err)
		require.Equal(t, []bool{want, want, want}, []bool{v.BalanceReads, v.PipelineWrites, v.SerialDirectIO})
	}
	for fix, s := range map[string]v1alpha1.VolumeClassSpec{
		`use "whenBusy"`:          {PeerReads: "whenbusy"},
		"remove it":               {PeerReads: "whenBusy", Engine: v1alpha1.EngineLocal},
		`use "pipelined"`:         {RemoteWrites: "async", ClusterPolicy: remote},
		"set locality: preferred": {RemoteWrites: "pipelined"},
		"remove one of the two":   {RemoteWrites: "pipelined", Durability: "write", ClusterPolicy: remote},
	} {
		_, problems := NewClass("own", s)
		require.Len(t, problems, 1, fix)
		require.Contains(t, problems[0].Fix, fix)
	}
}
