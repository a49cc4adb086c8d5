package replicas

import (
	"slices"

	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
)

// Report stores the process's health report, and records an event for each error in it. Entries for
// replicas that the process does not serve are dropped.
func (h *Handler) Report(p health.Process) {
	s, names := h.s, h.names()
	var own []health.Replica
	for _, replica := range p.Replicas {
		r, known := s.ledger.Find(h.self.Tenant, replica.Volume)
		if !known || !slices.Contains(names, replica.Volume) || s.replicasHere(r.Object)[replica.ID] == "" {
			continue
		}
		if replica.Error != "" {
			s.volumeEvent(r.Object, true, "ReplicaFailed", "the replica on node %s has failed: %s", s.cfg.Node, replica.Error)
		}
		if replica.Download != nil {
			replica.Download = h.reportDownload(r.Object, &replica)
		}
		if replica.BucketScrub != nil {
			h.reportScrub(r.Object, &replica)
		}
		replica.Volume, replica.Error, replica.Disk = r.Object.ID(), "", s.replicasHere(r.Object)[replica.ID]
		replica.Obstacles = ownObstacles(r.Object, replica.Obstacles)
		own = append(own, replica)
	}
	if p.Isolated != "" && h.pod != nil {
		s.cfg.Event(kube.Event{Namespace: h.pod.Namespace, Pod: h.pod.Name, UID: h.pod.UID, Warning: true,
			Reason: health.ReasonUnreachable, Message: "the sidecar cannot reach any keeper of its volumes, so " +
				"writes are blocked (see the sidecar's log). If a NetworkPolicy selects this pod, add this rule: " +
				health.EgressRule(s.cfg.Namespace)})
	}
	remote := map[string]health.Usage{}
	for _, name := range h.self.Volumes { // unlike names, these include the remote mounts
		if r, known := s.ledger.Find(h.self.Tenant, name); known && p.Remote[name].Bytes > 0 {
			remote[r.Object.ID()] = p.Remote[name]
		}
	}
	p.Replicas, p.Remote, p.Blocked = own, remote, h.ownBlocked(p.Blocked, slices.Concat(names, h.self.Volumes))
	s.reports.Put(h.process, p)
}

// Usage returns how full a tenant's volume is according to its sidecar on this node, or the zero
// Usage if no sidecar reports it.
func (s *Service) Usage(h pvc.Handle) health.Usage {
	for _, r := range s.ledger.All() {
		if r.Object.Name == h.Name && r.Object.Status.ImportedFrom == h.String() {
			return s.reports.Usage(r.Object.Namespace, r.Object.ID())
		}
	}
	return s.reports.Usage(h.Namespace, h.ID)
}

// Health returns the node's health report.
func (s *Service) Health() health.Node {
	n := s.reports.Merge()
	_, n.Keeper = s.contacts.Keeper()
	n.KeyService = s.cfg.KeyService
	n.Blocked = s.blocked()
	s.addDisks(&n)
	if s.cfg.LostDevices != nil {
		n.LostDevices = s.cfg.LostDevices()
	}
	for _, r := range s.ledger.All() {
		n.Volumes = append(n.Volumes, r.Object.ID())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.missing {
		n.Replicas[key] = health.Replica{State: status.Missing}
	}
	return n
}
