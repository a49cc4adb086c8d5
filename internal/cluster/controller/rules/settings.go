package rules

import (
	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// Settings returns the settings with which the sidecar of a volume's pod serves the volume, or
// the keeper that owns a shared volume. It returns nil if the volume is not mounted, or if that
// process does not report them.
func (s *State) Settings(o *v1alpha1.VolumeObject) *health.Settings {
	if len(s.Users(o)) == 0 {
		return nil
	}
	return s.Replica(o, memberOn(new(o.Volume()), o.Status.OwnerNode)).Settings
}
