package spec

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestDurabilityReachesTheSidecar(t *testing.T) {
	for durability, want := range map[v1alpha1.Durability]bool{"": false, "fsync": false, "write": true} {
		class, problems := NewClass("own", v1alpha1.VolumeClassSpec{Durability: durability})
		require.Empty(t, problems)
		v, problems := ClaimSettings{Size: 1 << 30}.Volume("data", Classes{"own": class}, "own")
		require.Empty(t, problems)
		parsed, err := ParseVolumeFlag(v.Flag())
		require.NoError(t, err)
		require.Equal(t, want, parsed.SyncWrites, durability)
	}
}

func TestUnknownDurabilityExplainsBothValues(t *testing.T) {
	_, problems := NewClass("own", v1alpha1.VolumeClassSpec{Durability: "sync"})
	require.Len(t, problems, 1)
	require.Regexp(t, `"write".*"fsync"`, problems[0].Fix)
}
