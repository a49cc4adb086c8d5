package dev

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/status"
)

// TestExplainUnserved checks that the error explains why a volume cannot be verified, and lists the
// known volumes if the name is wrong.
func TestExplainUnserved(t *testing.T) {
	several := []status.Replica{{}, {}, {}}
	r := &status.Report{Pods: []status.Pod{
		{Name: "db-0", Volumes: []status.Volume{{Name: "data", Volume: "data-db-0", State: status.MajorityLost, Replicas: several}}},
		{Name: "web-0", Volumes: []status.Volume{{Name: "data", Volume: "data-web-0", State: status.Mounted, Replicas: several[:1]}}},
		{Name: "other.keeper-node-1", Node: "node-1", Hosted: []status.Hosted{{Volume: "data-db-0"}}},
	}}
	require.EqualError(t, explainUnserved(r, "data-db-0"), "no replica of the volume is online (state MajorityLost); see remora status")
	require.ErrorContains(t, explainUnserved(r, "data-web-0"), "has one replica, so there is nothing to compare")
	require.EqualError(t, explainUnserved(r, "nix"), `unknown volume "nix"; there are: data-db-0, data-web-0, other.data-db-0`)
}
