// Package placement chooses the nodes for a volume's replicas. It is deterministic and performs no
// I/O.
package placement

import (
	"cmp"
	"slices"
)

// Node is a candidate for a replica.
type Node struct {
	Name, Zone string // Zone is empty if it is unknown
	Load       int64  // total size of the replicas assigned to the node
	Sibling    bool   // the node has another volume of the same pod
	Closed     bool   // the node accepts no new replicas
	Departing  bool   // the node's replica will move too
}

// Crowding measures how many replicas share a zone, given the zone of each. It is 0 if none does. An
// unknown zone is worse than a zone without a replica, and better than one with a replica.
func Crowding(zones []string) (sum int) {
	for i, zone := range zones {
		if zone == "" {
			sum++
		}
		for _, other := range zones[:i] {
			if other == zone {
				sum += 2
			}
		}
	}
	return sum
}

// Choose returns up to n nodes in addition to those in have. It prefers the zones that add the least
// Crowding, then nodes with the pod's other volumes, which share a journal and fail over together,
// then the lowest load. The order of nodes breaks ties.
func Choose(nodes []Node, have []string, n int) (chosen []string) {
	var staying, all []string // zones
	var open []Node
	for _, node := range nodes {
		switch has := slices.Contains(have, node.Name); {
		case has && node.Departing:
			all = append(all, node.Zone)
		case has:
			staying, all = append(staying, node.Zone), append(all, node.Zone)
		case !node.Closed:
			open = append(open, node)
		}
	}
	for len(chosen) < n && len(open) > 0 {
		best := slices.MinFunc(open, func(a, b Node) int {
			byZone := 0
			if a.Zone != b.Zone {
				byZone = cmp.Or(added(staying, a.Zone)-added(staying, b.Zone), added(all, a.Zone)-added(all, b.Zone))
			}
			switch {
			case byZone != 0 || a.Sibling == b.Sibling:
				return cmp.Or(byZone, cmp.Compare(a.Load, b.Load))
			case a.Sibling:
				return -1
			}
			return 1
		})
		chosen, staying, all = append(chosen, best.Name), append(staying, best.Zone), append(all, best.Zone)
		open = slices.DeleteFunc(open, func(node Node) bool { return node == best })
	}
	return chosen
}

// added returns how much another replica in a zone adds to the Crowding of zones.
func added(zones []string, zone string) int {
	var buf [8]string
	return Crowding(append(append(buf[:0], zones...), zone)) - Crowding(zones)
}
