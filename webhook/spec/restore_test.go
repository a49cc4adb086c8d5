package spec

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestRestorePolicy(t *testing.T) {
	for policy, full := range map[v1alpha1.RestorePolicy]bool{"": false, "lazy": false, "full": true} {
		class, problems := NewClass("own", v1alpha1.VolumeClassSpec{Restore: policy})
		require.Empty(t, problems)
		require.Equal(t, full, class.FullRestore, policy)
	}
	_, problems := NewClass("own", v1alpha1.VolumeClassSpec{Restore: "eager"})
	require.Len(t, problems, 1)
	require.Equal(t, "spec.restore", problems[0].Key)
	require.Equal(t, "lazy, full", problems[0].Allowed)
}
