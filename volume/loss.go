package volume

import (
	"cmp"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/report"
)

// HasMore reports whether replica a is a better survivor than replica b. A replica with usable
// state beats one whose state transfer was interrupted. Otherwise the more up-to-date Raft log
// wins: it contains all acknowledged writes, even if the replica has not learned that they were
// committed.
func HasMore(a, b *report.Hosted) bool {
	if rebuilding := a.State == report.Rebuilding; rebuilding != (b.State == report.Rebuilding) {
		return !rebuilding
	}
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last)) > 0
}

// AcceptLoss lets the volume continue from a single member. Writes that only other members stored
// are lost.
func AcceptLoss(v *v1alpha1.Volume, survivor v1alpha1.Member) {
	survivor.Role, survivor.Filled = v1alpha1.RoleVoter, true
	v.Members, v.Survivor = []v1alpha1.Member{survivor}, survivor.Replica
	v.ConfIndex = 0 // the survivor's log may end before the last announced index
}
