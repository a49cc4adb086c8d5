package volume_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// TestPermitRestoreRecord: only the owner records that a restore has begun, and no sidecar clears it.
func TestPermitRestoreRecord(t *testing.T) {
	pending, begun := v1alpha1.Volume{Name: "data-db-0"}, v1alpha1.Volume{Name: "data-db-0", RestoredFrom: "@monday"}
	owner := volume.Server{Node: "n1", Disk: "disk-0", Owner: true}
	require.NoError(t, volume.Permit(pending, begun, owner))
	require.Error(t, volume.Permit(pending, begun, volume.Server{Node: "n1", Disk: "disk-0"}))
	require.Error(t, volume.Permit(begun, pending, owner))
}
