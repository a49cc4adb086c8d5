// Package members plans the membership changes and leadership transfers of a replica group.
//
// Its inputs are the members that the Volume object wants, the Raft state (View) and the members'
// reports. Its output is one Step at a time, which the caller executes. The package has no
// goroutines, clock or I/O. The scripts in testdata illustrate its rules.
//
// Voters and learners are as in Raft. A witness is a member that stores the log but no volume
// state; every other member is a full replica. A learner is filled when its rebuild is complete.
package members

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/consensus"
)

// Roles of a Member.
const (
	Voter   = "voter"
	Learner = "learner"
	Leaving = "leaving"
)

// Member is a replica that the Volume object lists.
type Member struct {
	ID      uint64
	Role    string // Voter, Learner or Leaving
	Filled  bool   // the learner is fully rebuilt and verified
	Witness bool   // the member stores the log but no volume state
	Node    string // may be empty
}

// Wanted is the list of members in the Volume object. It is empty if the object could not be read.
type Wanted []Member

// Find returns the member with the given ID, or nil if the Volume object does not list it.
func (w Wanted) Find(id uint64) *Member {
	if i := slices.IndexFunc(w, func(m Member) bool { return m.ID == id }); i >= 0 {
		return &w[i]
	}
	return nil
}

// IsWitness reports whether the member with the given ID is a witness.
func (w Wanted) IsWitness(id uint64) bool {
	m := w.Find(id)
	return m != nil && m.Witness
}

// leaves reports whether a member must be removed. That includes a member that the Volume object
// does not list, which was abandoned before the object recorded that it had joined.
func (w Wanted) leaves(id uint64) bool {
	m := w.Find(id)
	return m == nil || m.Role == Leaving
}

// In reports whether a replica has any role in a Raft configuration.
func In(c *pb.ConfState, id uint64) bool {
	return slices.Contains(slices.Concat(c.Voters, c.VotersOutgoing, c.Learners, c.LearnersNext), id)
}

// Near is the maximum number of entries by which a learner may lag when it is promoted to voter.
const Near = 256

// View is a replica's knowledge of its group at one point in time.
type View struct {
	consensus.Status
	Wanted Wanted
	Copies int // number of voters that the Volume object wants
	Tick   int

	Base      uint64 // the in-memory log starts after this index
	Retained  uint64 // first index of the retained log, which continues up to Base; 0 if there is none
	Delivered uint64 // last index that is committed and durable on this replica
	Applied   uint64
	Proposer  uint64 // the replica that hosts the owner; 0 if unknown

	Demoted    []uint64 // voters that become learners when joint consensus ends
	AutoLeave  bool     // joint consensus ends automatically, as in changes by older versions
	Alone      bool     // the group has only ever had this one member
	Incomplete bool     // this replica is missing content, or is about to begin a state transfer
	Serving    bool     // this replica is sending a state transfer
	OutOfSpace []uint64 // members that receive no records because their disks are full
	Avoided    []uint64 // voters under whose leadership writes would stall
}

func (v *View) votes(id uint64) bool  { return slices.Contains(v.Voters, id) }
func (v *View) learns(id uint64) bool { return slices.Contains(v.Learners, id) }

// match returns the last index of a member's log, or 0 if the member is about to lose content in a state
// transfer, or is both lagging and silent. A member may lag for as long as the owner writes more in one round
// trip than the leader keeps in memory, and only its vote ends that.
func (v *View) match(id uint64) uint64 {
	peer := v.Peers[id]
	replays := v.Retained != 0 && peer.Match+1 >= v.Retained
	if peer.Lagging && !(peer.Active && (replays || v.Wanted.IsWitness(id))) {
		return 0
	}
	return peer.Match
}

// Report is the status that a member periodically sends to witnesses and to the leader.
type Report struct {
	Witness bool
	// Index is the member's durable checkpoint, so it needs no entries up to Index. A witness has
	// all entries after Index.
	Index uint64

	Bytes   int64  // witness only: size of the records that it retains
	Limit   int64  // witness only: size above which an unavailable member should be evicted
	Laggard uint64 // witness only: the member for which it retains the records

	Complete bool // full replica only: it has all content as of Applied
	Applied  uint64
}

// Action is the kind of a Step.
type Action int

// The actions that a leader can take.
const (
	Wait          Action = iota
	Announce             // record a completed membership change in the Volume object
	RecordMembers        // store the membership durably, so that other members may join
	Change               // propose Changes, then call Planner.Proposed
	GiveUp               // like Change, to evict a member that exceeds the witness's limit; see Report
	LeaveJoint           // leave joint consensus, then call Planner.Leaving
	WarnSlow             // log that joint consensus has waited long for the voters in Lacking
	Transfer             // transfer leadership to the voter To
	AskToLead            // make To campaign, even if its log is not up to date
)

// Step is the leader's next action, with its arguments.
type Step struct {
	Action  Action
	Changes []pb.ConfChangeSingle
	To      uint64
	Lacking []uint64
	Report  Report
}
