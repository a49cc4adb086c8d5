package rules

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
)

// planEvery is how often a pass looks for a replica to move. That reads all volumes.
const planEvery = 5 * time.Second

// Move moves the replicas that some volumes have on one node.
type Move struct {
	v1alpha1.Move
	Volumes []*v1alpha1.VolumeObject
	Bytes   int64  // an estimate of what is copied
	Why     string // completes "the replica on NODE"
}

// nextMove returns the move that the policy calls for, or one without volumes. It first corrects
// misplacements, and then balances the disks.
//
// A move involves only nodes that take part in no rebuild, so it delays no repair. It builds the new
// replica before the old one leaves, and never reduces the zone spread.
func (p *placer) nextMove() Move {
	if !p.Rebalance.Moves() || p.suspended || p.lostZone != "" {
		return Move{}
	}
	occupied := p.occupiedNodes()
	for _, o := range p.Volumes {
		if !p.isAtRest(o, occupied) {
			continue
		}
		for _, m := range p.misplacements(o) {
			if m.node == o.Status.OwnerNode && !o.KeeperOwned() && (m.aboutZones() && p.Nodes[m.node].zone() != "" || p.InUse(o)) {
				continue // if the pod's node shares its zone, the other replica moves
			}
			if move := p.correction(o, m, occupied); move.To != "" {
				return Move{Move: move, Volumes: []*v1alpha1.VolumeObject{o}, Why: m.why,
					Bytes: p.content(o, kindOn(o, m.node))}
			}
		}
	}
	return p.balance(occupied)
}

// occupiedNodes returns the nodes that send or receive a rebuild, or to which a move has failed. A
// rebuild that cannot run does not count, because it may never end.
func (p *placer) occupiedNodes() map[string]bool {
	occupied := map[string]bool{}
	for node := range p.aborted {
		occupied[node] = true
	}
	for _, o := range p.Volumes {
		building := func(node string) bool {
			m := memberOn(new(o.Volume()), node)
			return m.Replica == "" || !m.Votes() && working(p.Replica(o, m)) && p.failing(o, m) == ""
		}
		if !p.healthy[o] && (volume.ActivityOf(o).Is(volume.Moving) || slices.ContainsFunc(o.Status.Nodes, building)) && p.Majority(o) {
			for _, m := range o.Status.Members {
				occupied[m.Node] = true
			}
			for _, node := range o.Status.Nodes {
				occupied[node] = true
			}
		}
	}
	return occupied
}

// isAtRest reports whether a volume is replicated and in sync, and nothing else is about to change it.
func (p *placer) isAtRest(o *v1alpha1.VolumeObject, occupied map[string]bool) bool {
	st := &o.Status
	return p.healthy[o] && len(st.Nodes) > 1 && o.DeletionTimestamp == nil &&
		volume.ActivityOf(o).Admit(volume.ToMove).Verdict == volume.Admit &&
		(o.Spec.Replicas == 0 || o.Spec.Replicas >= st.Replicas) &&
		!slices.ContainsFunc(st.Nodes, func(node string) bool { return occupied[node] && p.aborted[node].IsZero() })
}

// DiskUsage is how full a disk is. Garbage counts as free space, because it will be deleted.
type DiskUsage struct {
	Node   string
	Report health.Disk
	placement.Disk
}

// DiskUsages returns the healthy disks that get new replicas, as far as their nodes report their usage.
func (s *State) DiskUsages() (all []DiskUsage) {
	garbage := map[[2]string]int64{} // by node and disk ID
	for _, o := range s.Volumes {
		for _, g := range o.Status.Garbage {
			garbage[[2]string{g.Node, health.DiskID(g.Disk)}] += s.content(o, asReplica)
		}
	}
	for _, node := range s.index().nodes {
		if s.Nodes[node].Report == nil {
			continue
		}
		for _, d := range s.Nodes[node].UsableDisks(nil) {
			if d.Used > 0 {
				used := max(d.Used-garbage[[2]string{node, d.ID}], 0)
				all = append(all, DiskUsage{node, d, placement.Disk{Size: d.Used + d.Free, Used: used}})
			}
		}
	}
	return all
}

// balance returns the move that placement.Rebalance chooses, or one without volumes.
func (p *placer) balance(occupied map[string]bool) Move {
	usages := p.DiskUsages()
	disks, moves := make([]placement.Disk, len(usages)), make([][]Move, len(usages))
	for i, u := range usages {
		if disks[i] = u.Disk; occupied[u.Node] || p.Rebalance != placement.Even && u.Percent(0) <= placement.FullPercent {
			continue
		}
		moves[i] = p.movableFrom(u, occupied)
		for _, m := range moves[i] {
			disks[i].Movable = append(disks[i].Movable, m.Bytes)
		}
	}
	t, found := placement.Rebalance(p.Rebalance, disks, func(t placement.Transfer) bool {
		to := usages[t.To]
		return !occupied[to.Node] && p.accepts(to, moves[t.From][t.Item])
	})
	if !found {
		return Move{}
	}
	from, to, m := usages[t.From], usages[t.To], moves[t.From][t.Item]
	m.To, m.Disk = to.Node, to.Report.Path
	m.Why = fmt.Sprintf("is on the disk %s, which is %.0f%% full, whereas the target is %.0f%% full",
		from.Report.Path, from.Percent(0), to.Percent(0))
	return m
}

// movableFrom returns a Move without a target for each disk directory whose replicas can all leave a
// disk. Moving only some of them would free nothing.
func (p *placer) movableFrom(u DiskUsage, occupied map[string]bool) (all []Move) {
	byDirectory, fixed := map[string]Move{}, map[string]bool{}
	for _, o := range p.index().volumesOn[u.Node] {
		member := memberOn(new(o.Volume()), u.Node)
		if health.DiskID(member.Disk) != u.Report.ID {
			continue
		}
		directory := o.Namespace + "/" + member.Disk
		m := byDirectory[directory]
		m.From, m.Volumes, m.Bytes = u.Node, append(m.Volumes, o), m.Bytes+p.content(o, kindOn(o, u.Node))
		if byDirectory[directory] = m; member.Witness || !p.isAtRest(o, occupied) || p.HoldsReplica(o, u.Node) {
			fixed[directory] = true
		}
	}
	for _, directory := range slices.Sorted(maps.Keys(byDirectory)) {
		if !fixed[directory] {
			all = append(all, byDirectory[directory])
		}
	}
	return all
}

// accepts reports whether a disk can take the replicas of a move. A replica does not return to a node
// that still has its garbage, or within its node to such a disk.
func (p *placer) accepts(to DiskUsage, m Move) bool {
	var reserved int64
	for _, o := range m.Volumes {
		taken := slices.Contains(volume.Concerned(o), to.Node)
		if to.Node == m.From {
			taken = slices.ContainsFunc(o.Status.Garbage, func(g v1alpha1.Garbage) bool {
				return g.Node == to.Node && health.DiskID(g.Disk) == to.Report.ID
			})
		}
		if taken || !to.Report.HasTags(p.tagsFor(o, asReplica)) ||
			p.crowdingChange(o, m.From, p.Nodes[to.Node].zone()) > 0 || p.unsuitable(to.Node, o, asReplica) != "" {
			return false
		}
		reserved = health.AddSizes(reserved, reservation(o, asReplica))
	}
	return lacksSpaceOn(to.Report, m.Bytes, reserved) == ""
}

// Plan returns up to limit moves that a policy would make, if nothing else changed. It changes s to the
// state after those moves.
func Plan(s *State, policy placement.Policy, limit int) (moves []Move) {
	for len(moves) < limit {
		s.indexed = nil
		p := s.passWithoutHistory(policy)
		p.placer.unaccounted = s.Volumes
		m := p.placer.nextMove()
		if len(m.Volumes) == 0 {
			break
		}
		for _, o := range m.Volumes {
			p.placer.assume(o, m.Move)
		}
		moves = append(moves, m)
	}
	return moves
}

func (s *State) passWithoutHistory(policy placement.Policy) *pass {
	cfg := Defaults()
	cfg.Rebalance = policy
	return New(cfg).newPass(s)
}

// assume changes a volume and the reports of its nodes as if a move had finished.
func (p *placer) assume(o *v1alpha1.VolumeObject, m v1alpha1.Move) {
	v, as := o.Volume(), kindOn(o, m.From)
	member, source, target := v.Member(memberOn(&v, m.From).Replica), p.Nodes[m.From].Report, p.Nodes[m.To].Report
	o.Status.Garbage = append(o.Status.Garbage, v1alpha1.Garbage{Node: m.From, Disk: member.Disk})
	for i := range source.Disks {
		if d := &source.Disks[i]; d.ID == health.DiskID(member.Disk) {
			d.Committed -= reservation(o, as)
		}
	}
	for i := range target.Disks {
		if d := &target.Disks[i]; d.Path == m.Disk || m.Disk == "" && d.Fault == "" && d.HasTags(p.tagsFor(o, as)) {
			d.Used, d.Free, d.Committed = d.Used+p.content(o, as), d.Free-p.content(o, as), d.Committed+reservation(o, as)
			member.Disk = "disk-" + member.Replica + "-" + d.ID
			break
		}
	}
	if target.Replicas == nil {
		target.Replicas = map[string]health.Replica{}
	}
	target.Replicas[health.ReplicaKey(o.ID(), member.Replica)] = p.Replica(o, *member)
	if member.Node, o.Status.Nodes[slices.Index(v.Nodes, m.From)] = m.To, m.To; as == asWitness {
		o.Status.Witness = m.To
	}
}
