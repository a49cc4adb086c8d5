package inventory

import (
	"slices"

	"github.com/remora-storage/remora/tiering/pack"
)

// Local holds the volumes that exist in the cluster that applies a retention policy. The inventory
// does not record which cluster took a group, and names recur in other clusters, so only the IDs of a
// group's volumes show whose group it is.
type Local map[pack.Volume]LocalVolume

// LocalVolume describes a volume in Local.
type LocalVolume struct {
	// MultiSite means that the volume can have a standby, which has the same ID in another cluster.
	MultiSite bool
}

// Owns reports whether retention may count and delete a group. That is so if the group has a volume
// that exists only in this cluster, or if all of its volumes exist here. The groups of another cluster,
// and those whose volumes were all deleted, have no owner here.
func (l Local) Owns(g Group) bool {
	all := true
	for _, m := range g.Members {
		v, exists := l[m.ID]
		if exists && !v.MultiSite {
			return true
		}
		all = all && exists
	}
	return all
}

// Has reports whether the group contains a snapshot of the volume.
func (g Group) Has(id pack.Volume) bool {
	return slices.ContainsFunc(g.Members, func(m Member) bool { return m.ID == id })
}
