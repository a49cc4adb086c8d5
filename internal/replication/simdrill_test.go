package replication

import (
	"flag"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Among random faults, almost any cost of catching up can be justified. A drill therefore injects
// a single fault into a group that has just recovered, and checks what catching up costs.

var simDrills = flag.Bool("sim-drills", false, "run a drill in every group that allows one")

// simCost counts what a node has done to catch up.
type simCost struct {
	stateRequests, stateTransfers, contentRequests atomic.Int64
	arenaBytes                                     atomic.Int64 // bytes that the node has read
}

// simDrill is a running drill.
type simDrill struct {
	*sim
	writer   *simOwner
	follower *simNode
	term     uint64
	files    int // number of small files written so far
	done     func()
}

// drill runs a drill if the seed and the group allow one, and then calls done.
func (s *sim) drill(done func()) {
	o := s.owner
	if !s.plan.drill || s.plan.witness || s.copies() < 3 || !o.opened.Load() || o.ended.Load() || o.l.dead.Load() {
		done()
		return
	}
	others := slices.DeleteFunc(slices.Clone(s.nodes), func(n *simNode) bool { return n.gone || n == o.l.n })
	d := &simDrill{sim: s, writer: o, follower: others[s.rng.IntN(len(others))], done: done}
	_, d.term = o.l.group.core().Leader()
	switch {
	case d.disturbed():
		done()
	case s.plan.logBytes == 0: // the small logs hold less than the backlog that starts flow control
		d.slowFollower()
	default:
		d.outage(s.chance(0.5))
	}
}

// disturbed reports whether the owner or the leader has changed, which voids the drill's bounds.
func (d *simDrill) disturbed() bool {
	o := d.writer
	if o != d.owner || o.ended.Load() || o.l.dead.Load() {
		return true
	}
	leader, term := o.l.group.core().Leader()
	return leader != o.l.n.id || term != d.term
}

const (
	drillFiles      = 96 // small files; more than any small log holds
	drillRecordSize = 4  // blocks, or small files, in one record
	drillWriteEvery = 7 * time.Millisecond
	drillWindow     = 70 // number of attempted writes over which rates are measured
	drillTimeout    = 15 * time.Second
)

// slowFollower limits the follower's link to 70 % of the owner's rate. The follower's backlog must
// stop growing, and the owner must keep about half of its rate.
func (d *simDrill) slowFollower() {
	d.note("drill: node %d is slow", d.follower.id)
	d.drillWrites = true
	d.overwriteSoon()
	d.after(drillWindow*drillWriteEvery, func() { // the leader first measures the unthrottled rate
		d.follower.linkRate.Store(int64(drillRecordSize * record.BlockSize * time.Second / drillWriteEvery * 7 / 10))
		d.await("flow control", drillTimeout, drillWindow*drillWriteEvery, d.backlogIsSteady(), func() {
			d.follower.fullSpeed()
			d.drillWrites = false
			d.worked("drills with a slow follower", 1)
			d.converge(d.done)
		})
	})
}

func (d *simDrill) overwriteSoon() {
	if !d.drillWrites {
		return
	}
	d.after(drillWriteEvery, d.overwriteSoon)
	o, key := d.writer, meta.ChunkKey(2, 0)
	o.do(func() {
		if !o.throttled() {
			o.writeWith(0, func(c *simChange) { c.write(key, o.chunks[string(key)], 0, drillRecordSize) })
		}
	})
}

// backlogIsSteady returns a condition for await that compares the progress of the owner and of the
// follower since its last call.
func (d *simDrill) backlogIsSteady() func() string {
	var lastCommitted, lastApplied record.Index
	return func() string {
		if l := d.follower.life; d.disturbed() || l == nil || l.group == nil {
			d.worked("drills that were disturbed", 1)
			return ""
		}
		committed, applied := d.committed(), d.follower.life.group.replica.Applied()
		written, drained, first := int(committed-lastCommitted), int(applied-lastApplied), lastCommitted == 0
		lastCommitted, lastApplied = committed, applied
		if first || written-drained > drillWindow/10 || written < drillWindow*4/10 {
			return fmt.Sprintf("the owner made %d of %d writes, and node %d applied %d",
				written, drillWindow, d.follower.id, drained)
		}
		return ""
	}
}

// outage crashes the follower, and restarts it after it has missed many small files. If dropped is
// set, the leader loses its retained log first.
func (d *simDrill) outage(dropped bool) {
	n := d.follower
	d.note("drill: node %d is down; the retained log is dropped: %v", n.id, dropped)
	d.writeFiles(drillFiles/2, func() { // content that the follower keeps
		n.away = true
		if n.life != nil { // an earlier fault may have taken effect only now
			d.crashNow(n.life, simCut(d.rng))
		}
		d.writeFiles(drillFiles, func() {
			if dropped && !d.disturbed() {
				d.writer.l.group.log.Retained.Drop()
			}
			d.after(200*time.Millisecond, func() { d.returnFromOutage(dropped) })
		})
	})
}

// writeFiles writes new files of one block, and calls then once all running replicas have them.
func (d *simDrill) writeFiles(count int, then func()) {
	o, end := d.writer, d.files+count
	var next func()
	next = func() {
		if d.files >= end || d.disturbed() {
			d.after(100*time.Millisecond, func() { d.awaitRunning(then) })
			return
		}
		d.after(drillWriteEvery, next)
		o.do(func() {
			o.writeWith(0, func(c *simChange) {
				for range drillRecordSize {
					d.files++
					c.write(meta.ChunkKey(meta.Ino(100+d.files), 0), meta.Chunk{}, 0, 1)
				}
			})
		})
	}
	next()
}

func (d *simDrill) awaitRunning(then func()) {
	index := d.committed()
	d.await("the drill's files", drillTimeout, 20*time.Millisecond, func() string {
		for _, n := range d.nodes {
			if !n.gone && !n.away && (!n.whole() || n.life.group.replica.Applied() < index) {
				return fmt.Sprintf("node %d has not applied index %d", n.id, index)
			}
		}
		return ""
	}, then)
}

// returnFromOutage restarts the follower, and checks what it does until the group has converged.
func (d *simDrill) returnFromOutage(dropped bool) {
	n, cost := d.follower, &simCost{}
	n.cost.Store(cost)
	d.stateDelay.Store(int64(500 * time.Millisecond)) // long enough for the owner to overflow a small log
	d.comeBack(n)
	converged := false
	var watch func()
	watch = func() { // a group that exceeds a bound may never converge
		if !converged {
			d.checkCost(cost, dropped)
			d.after(100*time.Millisecond, watch)
		}
	}
	watch()
	d.converge(func() {
		converged = true
		if d.checkCost(cost, dropped); d.disturbed() {
			d.worked("drills that were disturbed", 1)
		}
		d.worked(fmt.Sprintf("drills with an outage and %d state transfers", cost.stateTransfers.Load()), 1)
		d.done()
	})
}

func (d *simDrill) checkCost(cost *simCost, dropped bool) {
	id := d.follower.id
	transfers, requests, read := cost.stateTransfers.Load(), cost.contentRequests.Load(), cost.arenaBytes.Load()
	switch {
	case d.disturbed():
	case transfers > 0 && !dropped:
		d.violate("node %d needed a state transfer after a short outage", id)
	case transfers > 1:
		d.violate("node %d needed %d state transfers under writes", id, transfers)
	case requests > drillFiles/2:
		d.violate("node %d made %d requests to rebuild %d small files", id, requests, drillFiles)
	case read >= drillFiles/2*record.BlockSize:
		d.violate("node %d read %d bytes of its content before it was complete", id, read)
	}
}
