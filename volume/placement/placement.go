// Package placement chooses the nodes for a volume's copies. It has no I/O, and the same input gives the same
// answer.
package placement

import (
	"cmp"
	"slices"
)

// Node is one that has copies, or could.
type Node struct {
	Name, Zone string
	Load       int64 // what it has been given so far
	Sibling    bool  // it has another volume of the same pod
	Closed     bool  // it takes no new copy
}

// Choose returns up to n nodes beside those that a volume has. First come nodes with the pod's other volumes,
// which share a journal and fail over together; then zones with the fewest copies; then the least load; then
// the order of nodes.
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
