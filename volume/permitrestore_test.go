package volume_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// TestPermitRestoreRecord checks that only the owner may record the start of a restore, and that no
// sidecar may clear that record.
func TestPermitRestoreRecord(t *testing.T) {
	pending, begun := v1alpha1.Volume{Name: "data-db-0"}, v1alpha1.Volume{Name: "data-db-0", RestoredFrom: "@monday"}
	owner := volume.Server{Node: "n1", Disk: "disk-0", Owner: true}
	require.NoError(t, volume.Permit(pending, begun, owner))
	require.Error(t, volume.Permit(pending, begun, volume.Server{Node: "n1", Disk: "disk-0"}))
	require.Error(t, volume.Permit(begun, pending, owner))
}
