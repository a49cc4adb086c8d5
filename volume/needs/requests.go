package needs

import (
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Request is a restore that has been requested, but that no Volume may record yet.
type Request struct {
	By   Dependent
	From string // the value of the annotation "from"
	// Volume, if not empty, names the Volume that is restored. The request ends once that is no longer Pending.
	Volume string
}

// addRequest adds the snapshot that a request names, unless its volume already has data.
func (s *Set) addRequest(r Request, volumes []*v1alpha1.VolumeObject) {
	hasData := slices.ContainsFunc(volumes, func(o *v1alpha1.VolumeObject) bool {
		return o.Namespace == r.By.Namespace && o.Name == r.Volume && o.Status.Phase != v1alpha1.VolumePending
	})
	need := Snapshot{By: r.By, Namespace: r.By.Namespace, Unresolved: true}
	if need.setFrom(r.From); !hasData && (need.Group != "" || need.Number != 0) {
		s.Snapshots = append(s.Snapshots, need)
	}
}
