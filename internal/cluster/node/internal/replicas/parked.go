package replicas

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume/health"
)

// A parked replica shares a disk directory with served volumes, but is not served itself. It is
// named parkedPrefix plus the volume's ID, because another volume may have taken its name.
const parkedPrefix = "parked/"

// addOthers adds to a view the replicas that the process does not serve, but that share a directory
// with replicas that it does serve.
func (h *Handler) addOthers(view *podsocket.View) {
	s := h.s
	for _, r := range s.ledger.All() {
		v := r.Object.Volume()
		if v.Namespace != h.self.Tenant || slices.ContainsFunc(view.Volumes, func(a podsocket.Assigned) bool { return a.UID == v.UID }) {
			continue
		}
		here, parked := s.replicasHere(r.Object), []v1alpha1.Member(nil)
		for _, id := range slices.Sorted(maps.Keys(here)) {
			switch m := v.Member(id); {
			case !slices.ContainsFunc(view.Volumes, func(a podsocket.Assigned) bool { return slices.Contains(a.Disks(), here[id]) }):
			case v.Phase != v1alpha1.VolumeReady:
			case m == nil || r.Purged:
				view.Left = append(view.Left, health.ReplicaKey(v.UID, id))
			case !m.Lost:
				parked = append(parked, *m)
			}
		}
		if v.Name, v.Members = parkedPrefix+v.UID, parked; len(parked) > 0 {
			view.Parked = append(view.Parked, podsocket.Assigned{Volume: v})
		}
	}
}

func (h *Handler) parkedKey(ctx context.Context, name string) ([]byte, error) {
	view, err := h.view(ctx)
	for _, v := range view.Parked {
		if v.Name == name && slices.ContainsFunc(v.Members, func(m v1alpha1.Member) bool { return !m.Witness }) {
			return h.s.cfg.Key(ctx, v.Volume, false)
		}
	}
	return nil, cmp.Or(err, fmt.Errorf("%w: %s is not in any disk directory that this process serves", podsocket.ErrRefused, name))
}
