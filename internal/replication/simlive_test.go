package replication

import (
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
)

// This file checks liveness. Once the faults have ended:
//
//  1. All replicas must converge while the owner keeps writing.
//  2. Some groups run a drill (see simdrill_test.go).
//  3. The owner stops, and all replicas must become identical.

// simRecoveryTimeout is how long a group may take for each of these steps.
const simRecoveryTimeout = 2 * time.Minute

// heal ends all faults and starts the liveness check.
func (s *sim) heal() {
	s.note("all faults are over")
	s.mu.Lock()
	s.healing, s.quorum = true, nil
	for _, l := range s.links {
		l.cut, l.failure = false, linkWorks
	}
	s.mu.Unlock()
	for _, n := range s.nodes {
		s.healNode(n)
	}
	s.plan.restart, s.plan.fsync, s.plan.applyLag = 10*time.Millisecond, 0.3, 5*time.Millisecond
	s.converge(func() {
		s.worked("groups that converged under writes", 1)
		s.drill(s.finish)
	})
}

func (s *sim) healNode(n *simNode) {
	n.freeze(0)
	n.slow.Store(0)
	n.fullSpeed()
	s.space(n)
	s.comeBack(n)
	if l := n.life; l != nil {
		l.mu.Lock()
		l.crashAt, l.failIn = 0, 0
		l.mu.Unlock()
	}
}

// await calls then as soon as why returns "". It is a violation if that takes longer than timeout.
func (s *sim) await(goal string, timeout, every time.Duration, why func() string, then func()) {
	began := time.Now()
	var poll func()
	poll = func() {
		switch reason := why(); {
		case reason == "":
			then()
		case time.Since(began) > timeout:
			s.violate("waited %v for %s: %s", timeout, goal, reason)
			s.asideAll()
		default:
			s.after(every, poll)
		}
	}
	poll()
}

// converge calls then once writes are being acknowledged, and all replicas are complete and less
// than 100 ms behind.
func (s *sim) converge(then func()) {
	from, before := s.ackedUpTo(), s.committed()
	s.await("the replicas to converge under writes", simRecoveryTimeout, 100*time.Millisecond, func() string {
		target, acked := before, s.ackedUpTo()
		before = s.committed()
		switch {
		case acked.Epoch == from.Epoch && acked.Seq <= from.Seq:
			return "no write was acknowledged"
		case before == target:
			return "nothing is being committed"
		}
		return s.whyBehind(target)
	}, then)
}

// finish stops the owner, and ends the run once all replicas match the oracle at the last index.
func (s *sim) finish() {
	s.plan.writeEvery = time.Hour
	s.await("the replicas to become identical", simRecoveryTimeout, 20*time.Millisecond, func() string {
		for _, n := range s.nodes {
			if n.life != nil && n.life.applying.Load() {
				return "a node is still applying"
			}
		}
		return s.whyBehind(s.committed())
	}, func() {
		for _, n := range s.nodes {
			if !n.gone {
				s.verify(n.life)
				s.verifyBeside(n.life)
			}
		}
		s.worked("groups healthy at the end", 1)
		s.ended = true
	})
}

// ackedUpTo returns the last record that fsync has acknowledged.
func (s *sim) ackedUpTo() record.Name {
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := record.Name{}
	for e, seq := range s.oracle.acked {
		if record.Epoch(e) > newest.Epoch {
			newest = record.Name{Epoch: record.Epoch(e), Seq: seq}
		}
	}
	return newest
}

// whyBehind returns "" if the group has its desired members, and all of them are complete and have
// applied an index. Otherwise it returns the reason.
func (s *sim) whyBehind(index record.Index) string {
	if why := s.whyUnsettled(); why != "" {
		return why
	}
	for _, n := range s.nodes {
		switch l := n.life; {
		case n.gone:
		case l == nil || !l.opened.Load() || l.closing.Load():
			return fmt.Sprintf("node %d is not running", n.id)
		case l.group.replica.Applied() < index:
			return fmt.Sprintf("node %d has applied %d of %d", n.id, l.group.replica.Applied(), index)
		case n.witness:
		case l.group.replica.ReplacingState() || !l.group.Store().Filler.Complete():
			return fmt.Sprintf("node %d is not fully rebuilt", n.id)
		case n.rotten:
			return fmt.Sprintf("node %d has corrupt content", n.id)
		}
	}
	return ""
}
