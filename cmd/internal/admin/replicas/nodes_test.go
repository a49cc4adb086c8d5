package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

func TestADrainNeedsANodeAndAController(t *testing.T) {
	other := &corev1.Node{Name: "n2"}
	s := &rules.State{Nodes: map[string]rules.Node{"n2": {Object: other}}}
	require.ErrorContains(t, drainable(s, "n1"), "waits for a controller")
	other.Spec.Unschedulable = true
	require.ErrorContains(t, drainable(s, "n1"), "uncordon")
}
