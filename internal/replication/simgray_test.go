package replication

import (
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"

	"github.com/stretchr/testify/assert"
)

// This file checks liveness under faults that do not end: if the owner and a quorum are healthy and connected,
// writes must be acknowledged, whatever the other nodes and links do.

var simAllLinks = flag.Bool("sim-all-links", false, "try every combination of links with every kind of failure, and with a witness")

// linkFailure is how a link stays broken.
type linkFailure int

const (
	linkWorks linkFailure = iota
	linkDown
	linkDropsLarge // it carries heartbeats and votes, but no blocks
	linkDropsMost
	linkFailures = 3
)

func (f linkFailure) drops(bytes int, rng *mrand.Rand) bool {
	return f == linkDown || f == linkDropsLarge && bytes > 1400 || f == linkDropsMost && rng.IntN(10) < 7
}

// resumeTicks is the longest pause that a link failure may cause: 15 s on the real clock.
const resumeTicks = 300

// TestSimulationOfLinks breaks each of the 64 subsets of the directed links between three nodes, under each
// leader. The owner is on node 1.
func TestSimulationOfLinks(t *testing.T) {
	tuneRuntime(t)
	for n := range uint64(64 * 3 * linkFailures * 2) {
		broken, leader, variant := n%64, 1+n/64%3, n/(64*3)
		sampled := variant == mix(broken, leader)%(linkFailures*2) && (!testing.Short() || n%37 == 0)
		if *simSeed != 0 && n != *simSeed || *simSeed == 0 && !*simAllLinks && !sampled {
			continue
		}
		failure, witness := linkFailure(1+variant%linkFailures), variant >= linkFailures
		s := simulateScenario(t, n, witness, func(s *sim) {
			s.withLeader(leader, func() { s.breakLinks(broken, failure) })
		})
		assert.False(t, leavesQuorum(broken) && s.work["owners that fell behind"] > 0,
			"VIOLATION: the owner has restarted; replay with -sim-seed %d", n)
		assert.Empty(t, s.violations, "links %06b, leader %d, failure %d, witness %t; replay with -sim-seed %d", broken, leader, failure, witness, n)
	}
}

// TestSimulationOfASlowDisk makes the owner's disk take many election timeouts for each sync, and then cuts its
// power. The oracle checks that the acknowledged records survive.
func TestSimulationOfASlowDisk(t *testing.T) {
	tuneRuntime(t)
	for seed := range uint64(4) {
		s := simulateScenario(t, seed, seed%2 == 0, func(s *sim) {
			n := s.node(1)
			n.slow.Store(int64(3 * time.Second))
			s.awaitWrites(2*time.Second, func() {
				s.crashNow(n.life, simCut(s.rng))
				s.restart(n)
				s.heal()
			})
		})
		require.Empty(t, s.violations)
		require.Positive(t, s.work["entries acknowledged ahead of the local disk"])
	}
}

// simulateScenario runs a healthy group of three with an owner on node 1, and then the scenario.
func simulateScenario(t *testing.T, seed uint64, witness bool, scenario func(*sim)) *sim {
	return simulateWith(t, seed, traceIf(*simSeed != 0), func(s *sim) {
		p := &s.plan
		p.nodes, p.witness, p.kinds, p.duration, p.retainBytes = 3, witness, nil, 300*time.Millisecond, 0
		p.loss, p.repeat, p.late, p.fsync, p.writeEvery, p.applyLag = 0, 0, 0, 1, 50*time.Millisecond, 50*time.Millisecond
		p.replaceNode = true // without it, the leadership does not follow the owner
		s.quorum = []uint64{1}
		s.afterFaults = func() { s.converge(func() { scenario(s) }) }
	})
}

// withLeader calls then as soon as a node leads.
func (s *sim) withLeader(id uint64, then func()) {
	s.await("the leader to move", simRecoveryTimeout, time.Millisecond, func() string {
		if s.node(id).life.group.log.Status().Leads {
			return ""
		}
		for _, n := range s.nodes {
			if g := n.life.group; g.log.Status().Leads {
				g.HandOver(id)
			}
		}
		return "another node leads"
	}, then)
}

// setLinks breaks the links that the bits select, and restores the others.
func (s *sim) setLinks(bits uint64, failure linkFailure) {
	s.note("links %06b fail", bits)
	s.mu.Lock()
	for i, ends := range [][2]uint64{{1, 2}, {2, 1}, {1, 3}, {3, 1}, {2, 3}, {3, 2}} {
		s.link(ends[0], ends[1]).failure = failure * linkFailure(bits>>i&1)
	}
	s.mu.Unlock()
}

func leavesQuorum(bits uint64) bool { return bits&0b11 == 0 || bits&0b1100 == 0 }

// breakLinks requires progress after setLinks. Without a quorum for the owner, only safety is checked.
func (s *sim) breakLinks(bits uint64, failure linkFailure) {
	timeout := resumeTicks * s.plan.tick
	if failure == linkDropsMost { // writes trickle instead of pausing, so the evidence takes longer
		timeout *= 2
	}
	if s.setLinks(bits, failure); leavesQuorum(bits) {
		s.awaitWrites(timeout, s.heal)
	} else {
		s.after(resumeTicks/2*s.plan.tick, s.heal)
	}
}

// awaitWrites calls then once writes have been acknowledged for 120 ticks without a gap of 40. That series must
// begin within the timeout.
func (s *sim) awaitWrites(timeout time.Duration, then func()) {
	series, gap := 120*s.plan.tick, 40*s.plan.tick
	acked, ackedAt, began := s.ackedUpTo(), time.Now(), time.Now()
	s.await("writes through a healthy quorum", timeout+series, 2*s.plan.tick, func() string {
		if time.Since(ackedAt) > gap {
			began = time.Now()
		}
		if now := s.ackedUpTo(); now != acked {
			acked, ackedAt = now, time.Now()
		}
		if time.Since(began) < series {
			return fmt.Sprintf("the last was acknowledged %v ago", time.Since(ackedAt))
		}
		return ""
	}, then)
}

// healQuorum ends the random faults only for a quorum that includes the owner. The other nodes stay down or
// slow, the other links stay cut, and some more of those fail.
func (s *sim) healQuorum() {
	voters := s.members()
	if s.owner == nil || len(voters) < 3 || s.whyUnsettled() != "" {
		s.heal()
		return
	}
	var others []uint64
	for _, i := range s.rng.Perm(len(voters)) {
		// Such a replica can be repaired only with the help of the others.
		if n := s.node(voters[i].ID); n.gone || n.damaged.Load() {
			continue
		} else if n == s.owner.l.n {
			s.quorum = append(s.quorum, n.id)
		} else {
			others = append(others, n.id)
		}
	}
	if len(s.quorum) == 0 || len(others) < len(voters)/2 {
		s.heal()
		return
	}
	s.quorum = append(s.quorum, others[:len(voters)/2]...)
	s.note("only the faults of %v are over", s.quorum)
	s.freezeFaults()
	openTimeout := s.plan.openTimeout
	s.plan.fsync, s.plan.openTimeout = 1, resumeTicks*s.plan.tick
	s.awaitWrites(simRecoveryTimeout/4, func() {
		s.worked("groups that wrote with only a quorum healed", 1)
		s.plan.openTimeout = openTimeout
		s.heal()
	})
}

func (s *sim) freezeFaults() {
	s.mu.Lock()
	s.healing = true
	for _, a := range s.nodes {
		for _, b := range s.nodes {
			switch l := s.link(a.id, b.id); {
			case slices.Contains(s.quorum, a.id) && slices.Contains(s.quorum, b.id):
				l.cut = false
			case l.cut:
				l.failure = linkDown
			case s.chance(0.4):
				l.failure = linkFailure(1 + s.rng.IntN(linkFailures))
			}
		}
	}
	s.mu.Unlock()
	for _, n := range s.nodes {
		if slices.Contains(s.quorum, n.id) {
			s.healNode(n)
		} else if n.life == nil && !n.gone {
			n.away = true
		}
	}
}

// reportDecided passes the oracle the entries that Raft has committed ahead of the local disk, so that the
// oracle requires them of every later leader.
func (l *simLife) reportDecided() {
	l.group.log.Inspect(func(core *consensus.Core) {
		l.s.mu.Lock()
		defer l.s.mu.Unlock()
		delivered, _ := core.Delivered()
		for _, e := range core.Entries() {
			if e.Index <= delivered || e.Index > core.Hard().Commit || l.dead.Load() {
				continue
			}
			var r *record.Record
			if _, name, err := consensus.DecodeName(e.Data); err == nil && e.Type == pb.EntryNormal {
				r = &record.Record{Name: name}
			}
			l.part.oracle.commit(record.Index(e.Index), e.Term, r, l.n.id)
			l.s.work["entries acknowledged ahead of the local disk"]++
		}
	})
}

// TestSimulationOfAHealingPartition restores the owner's link to the leader shortly after its other link.
func TestSimulationOfAHealingPartition(t *testing.T) {
	tuneRuntime(t)
	s := simulateScenario(t, 1, false, func(s *sim) {
		s.withLeader(2, func() {
			s.setLinks(0b1111, linkDown)
			s.after(200*s.plan.tick, func() { s.setLinks(0b11, linkDown) })
			s.after(290*s.plan.tick, func() {
				if !s.node(2).life.group.log.Status().Leads {
					s.violate("the owner has replaced the leader too early")
				}
				s.heal()
			})
		})
	})
	require.Empty(t, s.violations)
}
