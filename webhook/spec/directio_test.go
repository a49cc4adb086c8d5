package spec

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestDirectIOReachesTheSidecar(t *testing.T) {
	for directIO, want := range map[v1alpha1.DirectIO]bool{"": false, "serial": false, "concurrent": true} {
		class, problems := NewClass("own", v1alpha1.VolumeClassSpec{DirectIO: directIO})
		require.Empty(t, problems)
		v, problems := ClaimSettings{Size: 1 << 30}.Volume("data", Classes{"own": class}, "own")
		require.Empty(t, problems)
		parsed, err := ParseVolumeFlag(v.Flag())
		require.NoError(t, err)
		require.Equal(t, want, parsed.ConcurrentDirectIO, directIO)
		if directIO == "" {
			require.NotContains(t, v.Flag(), "directIO", "released sidecars reject the key")
		}
	}
}

func TestBadDirectIO(t *testing.T) {
	for fix, s := range map[string]v1alpha1.VolumeClassSpec{
		`use "serial"`: {DirectIO: "seriall"},
		`use "serial" for one request per thread, or "concurrent"`: {DirectIO: "true"},
		"remove it": {DirectIO: "concurrent", Engine: v1alpha1.EngineLocal},
	} {
		_, problems := NewClass("own", s)
		require.Len(t, problems, 1)
		require.Equal(t, "spec.directIO", problems[0].Key)
		require.Equal(t, fix, problems[0].Fix)
	}
}
