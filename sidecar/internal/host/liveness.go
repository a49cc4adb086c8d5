package host

import (
	"time"

	"github.com/remora-storage/remora/volume/health"
)

// Stall is a volume whose writes are waiting in this process.
type Stall struct {
	health.Blocked
	For time.Duration // 0 while they complete
}

// Stalls returns a Stall for each open replica.
func (rep *Reporter) Stalls() (all []Stall) {
	for _, r := range rep.replicas.list() {
		if g := r.Group(); g != nil {
			now := g.Liveness()
			s := Stall{health.Blocked{Volume: r.volume}, now.Blocked}
			for _, l := range now.FailedLinks {
				s.Unreachable = append(s.Unreachable, rep.volumes.nodeOf(r.volume, l.Peer))
			}
			all = append(all, s)
		}
	}
	return all
}

// obstacles returns the failed links and slow disks that a replica has found, or nil if there are none.
func (rep *Reporter) obstacles(r *Replica) *health.Obstacles {
	g := r.Group()
	if g == nil {
		return nil
	}
	now, found := g.Liveness(), &health.Obstacles{}
	for _, l := range now.FailedLinks {
		found.Links = append(found.Links, health.FailedLink{Node: rep.volumes.nodeOf(r.volume, l.Peer), Inbound: l.Inbound})
	}
	for _, d := range now.SlowDisks {
		found.Disks = append(found.Disks,
			health.SlowDisk{Node: rep.volumes.nodeOf(r.volume, d.Member), Latency: d.Latency, Others: d.Others, Failed: d.Failed})
	}
	if len(found.Links)+len(found.Disks) == 0 {
		return nil
	}
	return found
}

// DiskIsUnfit reports whether the replica's disk is so much slower than the others that it should be treated
// as failed. The replica must be open.
func (r *Replica) DiskIsUnfit() bool {
	for _, d := range r.Group().Liveness().SlowDisks {
		if d.Member == uint64(r.id) {
			return d.Failed
		}
	}
	return false
}

// NodesAt returns the nodes of a volume's members that are served at some of the OwnerAddresses.
func (h *Host) NodesAt(volume string, addresses []string) (nodes []string) {
	o, _ := h.volumes.get(volume)
	for _, address := range addresses {
		if h.cfg.Cluster != nil {
			for node, keeper := range h.cfg.Cluster.View().Keepers {
				if keeper == address {
					nodes = append(nodes, node)
				}
			}
			continue
		}
		for _, m := range o.Members {
			if m.Address == address {
				nodes = append(nodes, m.Node)
			}
		}
	}
	return nodes
}
