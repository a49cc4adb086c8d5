package host

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// Reporter reports the state of a Host's replicas. It is also a prometheus.Collector.
type Reporter struct {
	cfg      *Config
	volumes  *volumeCache
	replicas *replicaSet
	peers    *peers
	losses   *lossLimiter
}

// Ready returns nil if every local voter that is able to catch up has done so. The readiness probe
// depends on this result.
func (rep *Reporter) Ready() error {
	if rep.cfg.Networked && !rep.volumes.reconciled.Load() {
		return errors.New("the Volume objects have not been loaded yet")
	}
	for _, r := range rep.withPeers() {
		o, _ := rep.volumes.get(r.volume)
		m := o.Member(r.id.String())
		if m == nil || !m.Votes() || o.MajorityLost() {
			continue
		}
		if st := r.status(); st.Err == nil && !st.CaughtUp {
			return fmt.Errorf("replica %s of volume %s is catching up", r.id, r.volume)
		}
	}
	return nil
}

// withPeers returns the local replicas of replicated volumes.
func (rep *Reporter) withPeers() []*Replica {
	return slices.DeleteFunc(rep.replicas.list(), func(r *Replica) bool {
		o, _ := rep.volumes.get(r.volume)
		return !o.UsesReplicaGroup()
	})
}

// Hosted returns the status of the local replicas of replicated volumes.
func (rep *Reporter) Hosted() []status.Hosted {
	list := []status.Hosted{}
	for _, r := range rep.withPeers() {
		list = append(list, rep.describe(r, r.status()))
	}
	return list
}

func (rep *Reporter) describe(r *Replica, st memberStatus) status.Hosted {
	e := status.Hosted{Volume: r.volume, ID: r.id.String(), State: stateOfReplica(st), Term: st.Term,
		Applied: st.Applied, Committed: st.Committed, Last: st.Last, LastTerm: st.LastTerm,
		Missing: uint64(max(st.Missing, 0)), Kept: uint64(max(st.Kept, 0)), Full: st.Full, CatchUp: st.CatchUp,
		Complete: st.Err == nil && st.Applied > 0 && !st.Unfilled && !r.witness}
	o, _ := rep.volumes.get(r.volume)
	if m := o.Member(e.ID); m != nil {
		e.Role, e.Disk = roleOf(m), m.Disk
	}
	if st.Leader != 0 {
		e.Leader = diskdir.ID(st.Leader).String()
	}
	if st.Err != nil {
		e.Error = rep.cfg.Advise(st.Err).Error()
	}
	return e
}

func stateOfReplica(st memberStatus) string {
	switch {
	case st.Err != nil && failure.State(st.Err) == status.Damaged:
		return status.Damaged
	case st.Err != nil:
		return status.Offline
	case st.Replacing:
		return status.Rebuilding
	case st.CaughtUp && st.Filled, st.Lagging:
		return status.InSync
	}
	return status.Syncing
}

// Members returns the status of a volume's members. Only local replicas have a live state; for the
// others, only the information in the Volume object is known.
func (rep *Reporter) Members(volume string) []status.Replica {
	list := []status.Replica{}
	o, _ := rep.volumes.get(volume)
	here := rep.replicas.list()
	for _, m := range o.Members {
		r := replicaOf(m)
		if i := slices.IndexFunc(here, func(r *Replica) bool { return r.id.String() == m.Replica }); i >= 0 {
			st := here[i].status()
			r.State, r.MatchIndex, r.Missing, r.Kept, r.Full = stateOfReplica(st), st.Applied, uint64(max(st.Missing, 0)), uint64(max(st.Kept, 0)), st.Full
			r.CatchUp = st.CatchUp
		}
		list = append(list, r)
	}
	return append(list, missing(&o)...)
}

// missing returns a placeholder for each replica that a volume should have but that does not exist,
// because the replacement for a lost replica has not been created yet.
func missing(o *v1alpha1.Volume) (list []status.Replica) {
	if !o.UsesReplicaGroup() || o.Phase != v1alpha1.VolumeReady {
		return nil
	}
	copies := 0
	for i := range o.Members {
		if !o.Members[i].Witness {
			copies++
		}
	}
	for ; copies < o.DesiredReplicas(); copies++ {
		list = append(list, status.Replica{Role: v1alpha1.RoleLearner, State: status.Missing})
	}
	return list
}

// roleOf returns a member's role as shown to users.
func roleOf(m *v1alpha1.Member) string {
	if m.Witness && m.Role == v1alpha1.RoleVoter {
		return status.Witness
	}
	return m.Role
}

func replicaOf(m v1alpha1.Member) status.Replica {
	r := status.Replica{ID: m.Replica, Pod: m.Pod, Node: m.Node, Role: roleOf(&m), Witness: m.Witness, State: status.Offline}
	if m.Lost {
		r.State = status.Lost
	}
	return r
}

// NodesOf returns the node of each member of a volume, by replica ID.
func (rep *Reporter) NodesOf(volume string) map[uint64]string {
	o, _ := rep.volumes.get(volume)
	nodes := map[uint64]string{}
	for _, m := range o.Members {
		if id, err := diskdir.ParseID(m.Replica); err == nil {
			nodes[uint64(id)] = m.Node
		}
	}
	return nodes
}

// isolatedAfter is how long a sidecar must fail to reach all keepers before it reports itself as
// isolated.
const isolatedAfter = 4 * time.Second

// newestFormat is the newest version of the disk and wire formats, taken together, that this binary
// supports. A release that raises the version must not write the new formats until status.format of
// the Volume has reached it.
const newestFormat = v1alpha1.FormatCaching

// Health returns the health of the replicas and of the connections to other nodes. The caller adds
// what only a volume's owner knows. Health requires Config.Cluster.
func (rep *Reporter) Health() health.Process {
	p := health.Process{Silent: map[string]time.Duration{}}
	for _, r := range rep.replicas.list() {
		st := r.status()
		p.Replicas = append(p.Replicas,
			health.Replica{Hosted: rep.describe(r, st), Behind: st.Behind, Written: st.Written,
				Format: newestFormat, Verdict: r.verdict.Load(), Obstacles: rep.obstacles(r)})
	}
	if net := rep.peers.transport(); net != nil {
		for node := range rep.cfg.Cluster.View().Keepers {
			if node != rep.cfg.Node {
				p.Silent[node] = net.Silence(node)
			}
		}
		if err := net.Isolated(isolatedAfter); err != nil {
			p.Isolated = err.Error()
		}
	}
	return p
}
