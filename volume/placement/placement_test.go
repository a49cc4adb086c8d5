package placement

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChoose(t *testing.T) {
	nodes := []Node{{Name: "a1", Zone: "a"}, {Name: "a2", Zone: "a"}, {Name: "b1", Zone: "b", Load: 5},
		{Name: "b2", Zone: "b", Load: 3}, {Name: "c1", Zone: "c", Load: 9}, {Name: "d1", Zone: "d", Closed: true}}
	require.Equal(t, []string{"b2", "c1"}, Choose(nodes, []string{"a1"}, 2), "zones before load")
	require.Equal(t, []string{"b2", "c1", "a2", "b1"}, Choose(nodes, []string{"a1"}, 9))
	nodes[2].Sibling = true
	require.Equal(t, []string{"b1", "c1"}, Choose(nodes, []string{"a1"}, 2), "a pod's volumes stay together")
}
