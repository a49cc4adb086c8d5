package sidecar

import "github.com/remora-storage/remora/cachefs/diskdir"

// readsWhenBusy reports whether a peer may take reads from a saturated disk. Unless the class decides
// that, only a peer in the same zone may, because traffic between zones usually costs money.
func (v *volume) readsWhenBusy(peer uint64) bool {
	if v.spec.BalanceReads || v.spec.LocalReads || v.s.cluster == nil {
		return !v.spec.LocalReads
	}
	return v.s.cluster.Assigned(v.binding.Name()).InZoneOf(v.s.cfg.Node, diskdir.ID(peer).String())
}
