package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/internal/clusterview"
)

// TestKeepersDoNotBootstrapWithoutAKeyID deletes the first pod of a volume before its sidecar has
// joined.
func TestKeepersDoNotBootstrapWithoutAKeyID(t *testing.T) {
	keeper := joiner{cfg: &Config{Node: "n1", Keeper: true, Cluster: &clusterview.Cache{}}}
	o := &v1alpha1.Volume{Phase: v1alpha1.VolumePending, Nodes: []string{"n1", "n2", "n3"}, OwnerNode: "n2"}
	require.NoError(t, keeper.mayJoin(o, "disk-0"), "the owner will record the key ID")
	o.OwnerNode = ""
	require.ErrorIs(t, keeper.mayJoin(o, "disk-0"), authority.ErrUnchanged)
	o.KeyID = "recorded"
	require.NoError(t, keeper.mayJoin(o, "disk-0"))
}
