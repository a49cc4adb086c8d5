package waiting

import (
	"cmp"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// reverts reports each unfinished revert once, because it keeps new pods from starting.
func (d *diagnosis) reverts() {
	for _, o := range d.Volumes {
		if s := &o.Status.Revert; s.Active() && s.Volumes[0].ID == o.ID() {
			d.report(about("volume", o), d.reverting(o))
		}
	}
}

// reverting explains the revert of a volume, or returns nil if it has none.
func (d *diagnosis) reverting(o *v1alpha1.VolumeObject) *cause {
	s := &o.Status.Revert
	if !s.Active() {
		return nil
	}
	leader := cmp.Or(d.volumes[o.Namespace+"/"+s.Volumes[0].Name], o)
	name, at := s.Target()
	what := fmt.Sprintf("Volume %s is being reverted to %s (phase %s)", o.Name, name+at, s.Phase)
	command := "kubectl remora snapshot revert -n " + o.Namespace
	cancel := fmt.Sprintf("cancel the revert: %s --cancel %s", command, leader.Name)
	if s.Phase == v1alpha1.RevertWriting {
		cancel = fmt.Sprintf("return to the earlier data: %s %s", command, s.Safety)
	}
	if c := d.noQuorum(o, ""); c != nil && s.Phase != v1alpha1.RevertWaiting {
		return c.prefixed("%s: ", what)
	}
	switch message := leader.Status.Revert.Message; {
	case s.Phase == v1alpha1.RevertWaiting:
		return stops("delete those pods, or "+cancel, "%s: %s", what, cmp.Or(message, "waiting for its pods to end"))
	case s.Keeper.Error != "":
		return stops("correct the error, or "+cancel, "%s: %s", what, s.Keeper.Error)
	case message != "":
		return warns("wait, or "+cancel, "%s: %s", what, message)
	}
	return warns("wait, and check that the keepers run this release; or "+cancel, "%s", what)
}
