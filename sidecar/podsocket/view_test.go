package podsocket

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestInZoneOf(t *testing.T) {
	var a Assigned
	a.Members = []v1alpha1.Member{{Replica: "near", Node: "n2"}, {Replica: "far", Node: "n3"}, {Replica: "new", Node: "n4"}}
	inZone := func() (members []string) {
		for _, member := range []string{"near", "far", "new", "removed"} {
			if a.InZoneOf("n1", member) {
				members = append(members, member)
			}
		}
		return members
	}
	require.Equal(t, []string{"near", "far", "new"}, inZone(), "without zones")
	a.Zones = map[string]string{"n1": "a", "n2": "a", "n3": "b"}
	require.Equal(t, []string{"near"}, inZone())
	a.Zones = map[string]string{"n2": "", "n3": "b"}
	require.Empty(t, inZone(), "the zone of the node itself is not known yet")
}
