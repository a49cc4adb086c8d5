package members_test

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/members"
)

// TestScripts runs the scripts in testdata. Each command queries a planner, and the lines below it
// describe the group, one member per line:
//
//	ID  role in Raft  role in the Volume object  traits
//
// The role in Raft is voter, learner or none, or during joint consensus old, new or both. The role
// in the Volume object may also be none. The first line is the replica that runs the planner. Its
// log ends at index 1000. Unless the traits state otherwise, every peer is responsive and has the
// whole log.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var p *members.Planner
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if !d.HasArg("same-planner") {
				p = members.NewPlanner()
			}
			v := viewOf(t, d, p)
			switch d.Cmd {
			case "next":
				return describe(p.Next(v))
			case "step-down":
				return describe(p.StepDown(v, d.HasArg("cannot-send")))
			case "witness-may-begin":
				return fmt.Sprint(members.WitnessMayBegin(v, v.Last))
			case "unneeded":
				upTo, laggard := p.Unneeded(v)
				return fmt.Sprintf("up to %d, kept for %d", upTo, laggard)
			}
			return "unknown command"
		})
	})
}

func viewOf(t *testing.T, d *datadriven.TestData, p *members.Planner) *members.View {
	v := &members.View{Copies: 3, Tick: 1000, Applied: 1000, Delivered: 1000,
		Alone: d.HasArg("alone"), Incomplete: d.HasArg("incomplete"), Serving: d.HasArg("serving")}
	v.Status = consensus.Status{Leads: true, Term: 1, Last: 1000, Commit: 1000}
	v.Peers = map[uint64]consensus.Peer{}
	for name, to := range map[string]any{
		"copies": &v.Copies, "tick": &v.Tick, "base": &v.Base, "owner": &v.Proposer, "commit": &v.Commit,
		"retained": &v.Retained,
	} {
		d.MaybeScanArgs(t, name, to)
	}
	for name, note := range map[string]func(uint64){
		"proposed": p.Proposed, "gave-state": p.GaveState,
		"leaving": p.Leaving, "witness-begins": p.WitnessBegins,
	} {
		if index := uint64(0); d.MaybeScanArgs(t, name, &index) {
			note(index)
		}
	}
	for line := range strings.Lines(d.Input) {
		addMember(t, v, p, strings.Fields(line))
	}
	v.Joint = len(v.Outgoing) > 0
	return v
}

func addMember(t *testing.T, v *members.View, p *members.Planner, words []string) {
	number := func(s string) uint64 {
		n, err := strconv.ParseUint(s, 10, 64)
		require.NoError(t, err)
		return n
	}
	id, traits := number(words[0]), map[string]uint64{"match": v.Last}
	for _, word := range words[3:] {
		name, value, _ := strings.Cut(word, "=")
		const known = "match silent lagging filled witness reports age complete full-for node"
		require.Contains(t, strings.Fields(known), name)
		traits[name] = number(cmp.Or(value, "1"))
	}
	is := func(trait string) bool { return traits[trait] != 0 }
	v.ID = cmp.Or(v.ID, id)
	for _, set := range map[string][]*[]uint64{"learner": {&v.Learners}, "voter": {&v.Voters},
		"old": {&v.Outgoing}, "new": {&v.Voters}, "both": {&v.Voters, &v.Outgoing}}[words[1]] {
		*set = append(*set, id)
		v.Peers[id] = consensus.Peer{Match: traits["match"], Active: !is("silent"), Lagging: is("lagging")}
	}
	if role := words[2]; role != "none" {
		m := members.Member{ID: id, Role: role, Filled: is("filled"), Witness: is("witness")}
		if is("node") {
			m.Node = fmt.Sprint(traits["node"])
		}
		v.Wanted = append(v.Wanted, m)
	}
	if at := traits["reports"]; at != 0 {
		r := members.Report{Witness: is("witness"), Index: at, Applied: at, Complete: is("complete")}
		if is("full-for") {
			r.Bytes, r.Laggard = r.Limit+1, traits["full-for"]
		}
		p.Reported(id, r, v.Tick-int(traits["age"]))
	}
}

func describe(s members.Step) string {
	text := map[members.Action]string{
		members.Wait: "wait", members.Announce: "announce", members.RecordMembers: "record members",
		members.Change: "change", members.GiveUp: "give up", members.LeaveJoint: "leave joint",
		members.WarnSlow: fmt.Sprint("warn of ", s.Lacking),
		members.Transfer: fmt.Sprint("transfer to ", s.To), members.AskToLead: fmt.Sprint("ask ", s.To),
	}[s.Action]
	verbs := map[pb.ConfChangeType]string{
		pb.ConfChangeAddNode: " +", pb.ConfChangeAddLearnerNode: " +learner ", pb.ConfChangeRemoveNode: " -"}
	for _, c := range s.Changes {
		text += fmt.Sprint(verbs[c.Type], c.NodeID)
	}
	return text
}
