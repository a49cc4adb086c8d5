package waiting

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// standbyBehind is the lag, beyond the class's ship, from which a standby is reported.
const standbyBehind = 2 * time.Minute

// standbys reports the volumes that cannot be promoted, demoted or used as expected.
func (d *diagnosis) standbys() {
	for _, o := range d.Volumes {
		if c := d.standbyProblem(o); c != nil {
			d.report(about("volume", o), c)
		}
	}
}

func (d *diagnosis) standbyProblem(o *v1alpha1.VolumeObject) *cause {
	s, name := &o.Status.Standby, cmp.Or(o.Spec.Claim, o.Name)
	ship, _ := time.ParseDuration(d.Classes[o.Spec.Class].Ship) // 0 if it is unset
	switch lag, known := o.StandbyLag(d.Now); {
	case s.Role == v1alpha1.SiteSuperseded:
		refusal := volume.ActivityOf(o).Admit(volume.ToMount)
		return stops(refusal.Fix, "%s", refusal.Why)
	case slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool { return cmp.Or(d.Replica(o, m).Log, &health.Log{}).Fenced }):
		return stops("restore access to the bucket; if no standby will be promoted, you can instead remove standby.lease from the "+
			"class and restart the pod", "writes to %s are stopped, because the bucket does not confirm that this site is active", name)
	case s.Message != "" || s.Keeper.Report.Error != "":
		return fromMessage(finding.Warns, fmt.Sprintf("%s (%s): %s", name, s.Role, cmp.Or(s.Message, s.Keeper.Report.Error)),
			"correct what the message names, or check the bucket and the keepers' logs")
	case s.Role == v1alpha1.SiteStandby && (!known || lag > standbyBehind+ship):
		what := "has no recoverable time yet"
		if known {
			what = "is " + lag.Round(time.Second).String() + " behind"
		}
		return warns("at the active site, run kubectl remora status; a volume without a pod ships nothing", "the standby %s %s", name, what)
	}
	return nil
}
