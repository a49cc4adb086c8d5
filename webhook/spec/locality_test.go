package spec

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func classWithLocality(locality v1alpha1.Locality, engine v1alpha1.Engine) (Class, []Problem) {
	return NewClass("own", v1alpha1.VolumeClassSpec{Locality: locality, Engine: engine})
}

func TestLocalityReachesTheSidecar(t *testing.T) {
	for locality, want := range map[v1alpha1.Locality]bool{"": false, "required": false, "preferred": true} {
		class, problems := classWithLocality(locality, "")
		require.Empty(t, problems)
		v, problems := ClaimSettings{Size: 1 << 30}.Volume("data", Classes{"own": class}, "own")
		require.Empty(t, problems)
		parsed, err := ParseVolumeFlag(v.Flag())
		require.NoError(t, err)
		require.Equal(t, want, parsed.MayBeRemote, locality)
		require.False(t, parsed.Remote)
		if !want {
			require.NotContains(t, v.Flag(), "locality", "released sidecars reject the key")
		}
	}
}

func TestBadLocality(t *testing.T) {
	_, problems := classWithLocality("prefered", "")
	require.Len(t, problems, 1)
	require.Equal(t, `use "preferred"`, problems[0].Fix)
	_, problems = classWithLocality("preferred", v1alpha1.EngineLocal)
	require.Len(t, problems, 1)
	require.Equal(t, "remove it", problems[0].Fix)
}

func TestEngineLocalHasOneReplica(t *testing.T) {
	for _, s := range []v1alpha1.VolumeClassSpec{{Replicas: new(3)}, {Witness: new(true)}} {
		s.Engine = v1alpha1.EngineLocal
		_, problems := NewClass("own", s)
		require.Len(t, problems, 1)
		require.Equal(t, "spec.replicas", problems[0].Key)
	}
}
