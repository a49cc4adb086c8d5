package volume

import (
	"cmp"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/report"
)

// HasMore tells whether one replica has more than another: a state, if the other one's was being replaced by
// that of a peer that is lost; and the log that Raft would have led. What was acknowledged is in it, also if
// this replica has not heard that it was.
func HasMore(a, b *report.Hosted) bool {
	if rebuilding := a.State == report.Rebuilding; rebuilding != (b.State == report.Rebuilding) {
		return !rebuilding
	}
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last)) > 0
}

// AcceptLoss lets the volume go on with what one member has. What only the others had is gone.
func AcceptLoss(v *v1alpha1.Volume, survivor v1alpha1.Member) {
	survivor.Role, survivor.Filled = v1alpha1.RoleVoter, true
	v.Members, v.Survivor = []v1alpha1.Member{survivor}, survivor.Replica
	v.ConfIndex = 0 // its log may end before what was told last
}
