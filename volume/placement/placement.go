// Package placement chooses the nodes for a volume's replicas. It is deterministic and performs no
// I/O.
package placement

import (
	"cmp"
	"slices"
)

// Node is a candidate for a replica.
type Node struct {
	Name, Zone string
	Load       int64 // total size of the replicas assigned to the node
	Sibling    bool  // the node has another volume of the same pod
	Closed     bool  // the node accepts no new replicas
}

// Choose returns up to n nodes in addition to those in have. It prefers nodes with the pod's other
// volumes, which share a journal and fail over together, then zones with the fewest replicas, then
// the lowest load. The order of nodes breaks ties.
func Choose(nodes []Node, have []string, n int) (chosen []string) {
	inZone := map[string]int{}
	var open []Node
	for _, node := range nodes {
		if slices.Contains(have, node.Name) {
			inZone[node.Zone]++
		} else if !node.Closed {
			open = append(open, node)
		}
	}
	for len(chosen) < n && len(open) > 0 {
		best := slices.MinFunc(open, func(a, b Node) int {
			switch {
			case a.Sibling == b.Sibling:
				return cmp.Or(cmp.Compare(inZone[a.Zone], inZone[b.Zone]), cmp.Compare(a.Load, b.Load))
			case a.Sibling:
				return -1
			}
			return 1
		})
		chosen = append(chosen, best.Name)
		inZone[best.Zone]++
		open = slices.DeleteFunc(open, func(node Node) bool { return node == best })
	}
	return chosen
}
