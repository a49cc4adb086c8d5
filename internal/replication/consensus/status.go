package consensus

import (
	"fmt"
	"log/slog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

type raftProgress = tracker.Progress

// Status is a replica's view of its Raft group.
type Status struct {
	ID, Leader, Term uint64
	Leads            bool
	Last, Commit     uint64
	Target           uint64 // the leader's commit index; valid only if Known
	Settled          uint64 // the leader's commit index 1 to 2 election timeouts ago, or its first one
	Known            bool
	LastTerm         uint64 // term of the entry at Last; the log with the higher one is more up to date
	Voters, Learners []uint64
	Outgoing         []uint64 // the old voters, during joint consensus
	Joint            bool
	Changed          uint64          // index of the last membership change
	Peers            map[uint64]Peer // set only on the leader
}

// Peer is the replication progress of a member, as seen by the leader.
type Peer struct {
	Match   uint64
	Active  bool // the peer has responded recently
	Lagging bool // the peer needs compacted entries, and thus the retained log or a state transfer
}

// activeTicks is how long a peer counts as active after its last message, regardless of Raft's flag.
const activeTicks = 3

// Status returns this replica's view of the group.
func (c *Core) Status() Status {
	newest := c.members[len(c.members)-1]
	conf := newest.conf
	s := Status{ID: c.id, Leader: c.leader, Term: c.term, Leads: c.leads, Last: c.log.last(), Commit: c.log.hard.Commit,
		Voters: conf.Voters, Learners: conf.Learners, Outgoing: conf.VotersOutgoing, Joint: c.Joint(), Changed: newest.index}
	s.Target, s.Known = c.hints.target(c)
	s.Settled = c.hints.settled(c)
	s.LastTerm, _ = c.log.Term(s.Last)
	if c.Alone() {
		s.Peers = map[uint64]Peer{c.id: {Match: s.Last, Active: true}}
	} else if c.leads {
		s.Peers = map[uint64]Peer{}
		c.raw.WithProgress(func(id uint64, _ raft.ProgressType, p raftProgress) {
			// Raft clears RecentActive every ElectionTicks. A caller with the same period could
			// otherwise find every peer inactive each time.
			active := p.RecentActive || id == c.id || c.presentUntil[id] > 0 && c.SilentTicks(id) <= activeTicks
			s.Peers[id] = Peer{Match: p.Match, Active: active, Lagging: p.State == tracker.StateSnapshot}
		})
	}
	return s
}

// Members returns the latest membership that this replica has committed.
func (c *Core) Members() *pb.ConfState { return c.members[len(c.members)-1].conf }

// Leader returns the ID of the leader, or 0 if none is known, and the current term.
func (c *Core) Leader() (id, term uint64) { return c.leader, c.term }

// Leads reports whether this replica is the leader.
func (c *Core) Leads() bool { return c.leads }

// logger adapts the Raft library's logging to slog. Fatal and Panic do panic, because they indicate
// that Raft's state is inconsistent.
type logger struct{ to *slog.Logger }

func (l logger) Debug(v ...any)                 {}
func (l logger) Debugf(format string, v ...any) {}
func (l logger) Info(v ...any)                  { l.to.Debug(fmt.Sprint(v...)) }
func (l logger) Infof(format string, v ...any)  { l.to.Debug(fmt.Sprintf(format, v...)) }
func (l logger) Warning(v ...any)               { l.to.Warn(fmt.Sprint(v...)) }
func (l logger) Warningf(format string, v ...any) {
	l.to.Warn(fmt.Sprintf(format, v...))
}
func (l logger) Error(v ...any)                 { l.to.Error(fmt.Sprint(v...)) }
func (l logger) Errorf(format string, v ...any) { l.to.Error(fmt.Sprintf(format, v...)) }
func (l logger) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l logger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (l logger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l logger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
