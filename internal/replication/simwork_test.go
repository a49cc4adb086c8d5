package replication

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/catchup"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

// This file runs a group's background work as simulation events.

// look checks the state of all nodes after an event, and schedules the follow-up events.
func (s *sim) look() {
	for _, n := range s.nodes {
		l := n.life
		if l == nil {
			continue
		}
		// Ignore a crashed process, whose goroutines may still complete the transfer in memory.
		if n.damaged.Load() && l.opened.Load() && !l.dead.Load() && l.group.stateReplaced() {
			n.damaged.Store(false)
			s.worked("corrupt metadata replaced", 1)
		}
		if l.healed.Swap(false) {
			n.rotten = false
			s.note("node %d: scrubbed", n.id)
		}
		switch {
		case l.dead.Load():
			s.note("node %d: crashed at call %d of its life, %v", n.id, l.ops, l.crashCut)
			n.fs = l.image
			s.keepImage(n)
			s.reap(l)
			s.restart(n)
		case l.ended.Load() && l.closing.Load(): // a graceful shutdown has completed
			s.note("node %d: stopped: %v", n.id, l.err)
			s.crashNow(l, faultfs.Killed)
			s.restart(n)
		case l.ended.Load() && (l.hasFailed() || s.plan.disks > 1 && (isFull(l.err) || errors.Is(l.err, journal.ErrNoSpace))):
			s.note("node %d: did not start: %v", n.id, l.err)
			s.crashNow(l, simCut(s.rng))
			s.restart(n)
		// The only other replica with the content is leaving, so the corrupt replica cannot be
		// replaced yet.
		case l.ended.Load() && n.damaged.Load() && errors.Is(l.err, store.ErrCorrupt):
			s.note("node %d: did not start: %v", n.id, l.err)
			s.crashNow(l, faultfs.Killed)
			s.restart(n)
		case l.ended.Load():
			s.violate("node %d does not start: %v", n.id, l.err)
		case l.opened.Load() && !l.closing.Load():
			if s.lookAt(l); l.beside != nil && n.life == l && l.beside.opened.Load() {
				s.lookAt(l.beside)
			}
		}
	}
	s.mu.Lock()
	acks := s.acks
	s.acks = nil
	// Sort the acknowledgments, because the order in which waiters wake depends on the scheduler.
	slices.SortFunc(acks, func(a, b simAck) int {
		return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.part.replica, b.part.replica), cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.seq, b.seq))
	})
	for _, a := range acks {
		a.part.oracle.ack(a)
		s.work["fsyncs acknowledged"]++
	}
	s.mu.Unlock()
	for _, a := range acks {
		s.note("node %d acknowledges %d/%d", a.node, a.epoch, a.seq)
	}
}

func (s *sim) lookAt(l *simLife) {
	g := l.group
	failed, wasAlone := g.replica.Err(), l.wasAlone
	queue, checkpoint := g.apply.Pending()
	l.wasAlone = g.log.Alone()
	if wasAlone && !l.wasAlone {
		s.note("node %d lets others join", l.n.id)
		s.worked("replicas that let others join while they were open", 1)
	}
	if st := g.log.Status(); st.Leads {
		s.mu.Lock()
		l.part.oracle.led(st.Term, l.n.id)
		s.mu.Unlock()
	}
	if errors.Is(failed, recordlog.ErrMounted) {
		s.worked("owners that fell behind", 1)
		s.crashNow(l, faultfs.Killed)
		s.restart(l.n)
		return
	}
	if errors.Is(failed, local.ErrReplace) && l.n.damaged.Load() {
		s.note("node %d: stops, for its metadata is damaged: %v", l.n.id, failed)
		s.crashNow(l, faultfs.Killed)
		s.restart(l.n)
		return
	}
	if failed != nil {
		if !l.hasFailed() && !(s.plan.disks > 1 && isFull(failed)) {
			s.violate("node %d stopped: %v", l.n.id, failed)
			return
		}
		s.note("node %d: stops after a failed fsync: %v", l.n.id, failed)
		s.crashNow(l, simCut(s.rng))
		s.restart(l.n)
		return
	}
	if l.disk.armed.Swap(false) {
		l.commitDue = true
	}
	if l.commitDue && !l.committing.Load() {
		l.commitDue = false
		l.committing.Store(true)
		s.after(s.between(0, s.plan.lag), func() { l.commit() })
	}
	if (g.replica.ReplacingState() || len(g.log.Restore.Requests()) > 0) && !l.catchDue.Load() {
		l.catchDue.Store(true)
		s.after(s.between(0, catchup.InstallPause), l.catchUp)
	}
	if (queue > 0 || checkpoint) && !l.applyDue.Load() && !g.replica.ReplacingState() {
		l.applyDue.Store(true)
		s.after(s.between(0, s.plan.applyLag)+l.n.applyPause, func() { l.apply() })
	}
}

func (l *simLife) commit() {
	if l.dead.Load() {
		return
	}
	l.s.note("node %d commits", l.n.id)
	l.run(func() {
		l.disk.CommitAndWait()
		l.committing.Store(false)
	})
}

func (l *simLife) apply() {
	if l.dead.Load() || l.closing.Load() {
		return
	}
	if l.syncing.Load() > 0 || l.applying.Load() || l.n.thaws() > 0 {
		l.s.after(time.Millisecond, l.apply)
		return
	}
	if l.group.replica.ReplacingState() { // applying would deadlock with the state transfer
		l.applyDue.Store(false)
		return
	}
	l.s.note("node %d applies", l.n.id)
	l.applying.Store(true)
	l.run(func() {
		if g := l.group; g.apply.Next() {
			g.apply.GiveBack()
			l.convert()
		}
		l.applying.Store(false)
		l.applyDue.Store(false)
	})
}

// hasFailed reports whether an fsync error was injected into the process.
func (l *simProcess) hasFailed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.injected
}

// catchUp runs one iteration of catchup.Installer.Run.
func (l *simLife) catchUp() {
	if l.dead.Load() || l.closing.Load() {
		return
	}
	if l.syncing.Load() > 0 || l.applying.Load() || l.n.thaws() > 0 {
		l.s.after(time.Millisecond, l.catchUp)
		return
	}
	select {
	case <-l.group.log.Restore.Requests():
	default:
	}
	l.s.note("node %d is to be caught up", l.n.id)
	l.applying.Store(true)
	l.run(func() {
		cost := l.n.cost.Load()
		requests := cost.stateRequests.Load()
		switch err := l.group.installer.Attempt(l.group.ctx); {
		case err == nil && cost.stateRequests.Load() == requests:
			l.s.worked("catch-ups without a state transfer", 1)
		case err == nil:
			cost.stateTransfers.Add(1)
			l.s.worked("state transfers", 1)
		default:
			l.s.worked("state transfers that failed", 1)
			l.s.aside("node %d is not caught up: %v", l.n.id, err)
			time.Sleep(catchup.InstallPause)
			l.group.log.Restore.Request() // retry
		}
		l.applying.Store(false)
		l.catchDue.Store(false)
	})
}

// fillSoon periodically runs a rebuild attempt while the node is missing content.
func (s *sim) fillSoon(n *simNode) {
	s.after(s.between(catchup.FillPause, 2*catchup.FillPause), func() { s.fillSoon(n) })
	l := n.life
	if l == nil || !l.opened.Load() || l.closing.Load() || l.filling.Load() || n.thaws() > 0 {
		return
	}
	if st := l.group.Store(); st == nil || st.Filler.Complete() {
		return
	}
	l.filling.Store(true)
	l.run(func() {
		if err := l.group.filler.Attempt(l.group.ctx); err != nil {
			l.s.worked("rebuilds that failed", 1)
			s.aside("node %d: rebuild incomplete: %v", n.id, err)
		} else {
			l.s.worked("rebuilds", 1)
		}
		l.filling.Store(false)
	})
}
