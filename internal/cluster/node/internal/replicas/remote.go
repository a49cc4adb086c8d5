package replicas

import (
	"context"
	"slices"

	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

// isRemote reports whether a pod has a remote mount of one of its Volumes, since its start or since its disk
// has failed.
func (s *Service) isRemote(p *Pod, name string) bool {
	if p.Volumes[name].Remote {
		return true
	}
	r, known := s.ledger.Find(p.Namespace, name)
	return known && r.Object.Status.Remote && r.Object.Status.OwnerUID == p.UID
}

// remoteMounts returns the names of the Volumes of which a pod has remote mounts.
func (s *Service) remoteMounts(p *Pod) []string {
	names := slices.Clone(p.Shared)
	for name := range p.Volumes {
		if s.isRemote(p, name) {
			names = append(names, name)
		}
	}
	return names
}

// addOwners adds the keepers that could serve the remote mounts of a pod to its view.
func (h *Handler) addOwners(view *podsocket.View) {
	if h.pod == nil {
		return
	}
	nodes := h.s.contacts.All()
	for _, name := range h.s.remoteMounts(h.pod) {
		r, known := h.s.ledger.Find(h.self.Tenant, name)
		if listed := known && new(r.Object.Volume()).Client(h.pod.UID) != nil; !listed && h.s.cfg.Readmit != nil {
			h.s.cfg.Readmit(h.pod.UID, name)
		}
		if !known {
			continue
		} else if view.Shared == nil {
			view.Shared = map[string][]string{}
		}
		for _, node := range volume.Concerned(r.Object) {
			candidate := node == r.Object.Status.OwnerNode || volume.MayOwn(new(r.Object.Volume()), node)
			if address := nodes[node].Keeper; candidate && address != "" {
				view.Keepers[node], view.Shared[name] = address, append(view.Shared[name], address)
			}
		}
	}
}

// ContinueRemotely implements podsocket.ContinueHandler.
func (h *Handler) ContinueRemotely(ctx context.Context, name string) error {
	if h.pod == nil || h.s.cfg.Continue == nil {
		return podsocket.Refusef("only a pod can continue on a remote mount")
	}
	return h.s.cfg.Continue(ctx, h.pod.UID, name)
}
