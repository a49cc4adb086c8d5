// Package members decides who votes in a group, who learns, who leaves and who should lead.
//
// Its inputs are what the Volume object wants, what Raft knows (View), and what the members report. Its
// output is one Step at a time. It never takes a step itself, and has no goroutine, clock or I/O. The scripts
// in testdata show its rules by example.
package members

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/sidecar/replication/consensus"
)

// Roles of a Member.
const (
	Voter   = "voter"
	Learner = "learner"
	Leaving = "leaving"
)

// Member is a replica that the Volume object names.
type Member struct {
	ID      uint64
	Role    string // Voter, Learner or Leaving
	Filled  bool   // a learner that has everything, verified
	Witness bool   // it keeps records and no state
}

// Wanted are the members that the Volume object names; none where it could not be read.
type Wanted []Member

// Find returns a member; nil if the object does not name it.
func (w Wanted) Find(id uint64) *Member {
	if i := slices.IndexFunc(w, func(m Member) bool { return m.ID == id }); i >= 0 {
		return &w[i]
	}
	return nil
}

// IsWitness tells whether a member is one.
func (w Wanted) IsWitness(id uint64) bool {
	m := w.Find(id)
	return m != nil && m.Witness
}

// leaves tells whether a member is to go. One that the object does not name is: it was given up before the
// object heard that it had joined.
func (w Wanted) leaves(id uint64) bool {
	m := w.Find(id)
	return m == nil || m.Role == Leaving
}

// In tells whether a replica has any role in a configuration of Raft.
func In(c *pb.ConfState, id uint64) bool {
	return slices.Contains(slices.Concat(c.Voters, c.VotersOutgoing, c.Learners, c.LearnersNext), id)
}

// Near is how many entries a learner may lack when it becomes a voter.
const Near = 256

// View is what a replica knows of its group at one moment.
type View struct {
	consensus.Status
	Wanted Wanted
	Copies int // how many voters the object wants
	Tick   int

	Base      uint64 // the log in memory begins behind this index
	Delivered uint64 // the newest index that is committed and durable here
	Applied   uint64
	Proposer  uint64 // the replica of the owner; 0: not known

	Demoted    []uint64 // voters that are learners when the change under way is over
	AutoLeave  bool     // that change ends by itself, as those of an older version do
	Alone      bool     // the group has no other member, and never had
	Incomplete bool     // this replica lacks content, or is about to
	Serving    bool     // a peer is fetching its state
	OutOfSpace []uint64 // members that receive no records because their disks are full
}

func (v *View) votes(id uint64) bool  { return slices.Contains(v.Voters, id) }
func (v *View) learns(id uint64) bool { return slices.Contains(v.Learners, id) }

// match is how much of the log a member has that it will keep.
func (v *View) match(id uint64) uint64 {
	if v.Peers[id].Lagging { // a copy of the state takes the place of what it has
		return 0
	}
	return v.Peers[id].Match
}

// Report is what a member says of itself, to witnesses and to the leader.
type Report struct {
	Witness bool
	// Index is of its durable checkpoint: it needs nothing up to here. A witness has everything behind it.
	Index uint64

	Bytes   int64  // of records that a witness keeps
	Limit   int64  // above which it wants a member that is away to be given up
	Laggard uint64 // for whom it keeps them

	Complete bool // a replica with content has all of it, as of Applied
	Applied  uint64
}

// Action is the kind of a Step.
type Action int

// What a leader may do next.
const (
	Wait          Action = iota
	Announce             // tell the Volume object of a change that is done
	RecordMembers        // make durable who the members are, so that others may join
	Change               // propose Changes; then call Planner.Proposed
	GiveUp               // the same, for a member that a witness keeps too much for: see Report
	LeaveJoint           // let the new voters decide alone; then call Planner.Leaving
	WarnSlow             // say that a change has waited for Lacking for long
	Transfer             // hand leadership To a voter
	AskToLead            // have To stand for election, whatever it has
)

// Step is what the leader does next.
type Step struct {
	Action  Action
	Changes []pb.ConfChangeSingle
	To      uint64
	Lacking []uint64
	Report  Report
}
