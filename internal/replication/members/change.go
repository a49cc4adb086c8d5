package members

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// nextChange chooses the next membership change. In order of priority:
//
//  1. Remove a learner that must leave, or add a learner that the Volume object lists.
//  2. If there are too few voters, promote fully rebuilt learners.
//  3. If there are enough voters, replace a leaving voter with a fully rebuilt learner.
//  4. If there are too many voters, remove leaving voters without a replacement.
func nextChange(v *View, want Wanted) []pb.ConfChangeSingle {
	if len(want) == 0 {
		return nil
	}
	if i := slices.IndexFunc(v.Learners, want.leaves); i >= 0 {
		return []pb.ConfChangeSingle{remove(v.Learners[i])}
	}
	var ready []uint64
	for _, m := range want {
		switch {
		case m.Role != Learner:
		case !v.votes(m.ID) && !v.learns(m.ID):
			return []pb.ConfChangeSingle{addLearner(m.ID)}
		case m.Filled && v.learns(m.ID) && v.match(m.ID)+Near >= v.Applied:
			ready = append(ready, m.ID)
		}
	}
	surplus := len(v.Voters) - max(v.Copies, 1)
	if surplus < 0 {
		if slices.ContainsFunc(v.Voters, want.IsWitness) { // a group needs only one voting witness
			ready = slices.DeleteFunc(ready, want.IsWitness)
		}
		ready = slices.DeleteFunc(ready, func(id uint64) bool { return v.voterBeside(id) != 0 })
		return promotions(ready, len(v.Voters), v.Copies)
	}
	// Remove the voters with the shortest logs first.
	leaving := slices.DeleteFunc(slices.Clone(v.Voters), func(id uint64) bool { return !want.leaves(id) })
	slices.SortStableFunc(leaving, func(a, b uint64) int { return cmp.Compare(v.match(a), v.match(b)) })
	if changes := replacement(v, ready, leaving); changes != nil {
		return changes
	}
	return removals(leaving, surplus)
}

// replacement returns the change that replaces a witness with a witness, or a full replica with a
// full replica, so that no quorum ever consists only of witnesses.
func replacement(v *View, ready, leaving []uint64) []pb.ConfChangeSingle {
	witness := v.Wanted.IsWitness
	// A voter that the Volume object does not list must have been the witness if the object wants a
	// witness and no listed voter is one.
	vacant := !slices.ContainsFunc(v.Voters, witness) &&
		slices.ContainsFunc(v.Wanted, func(m Member) bool { return m.Witness })
	wasWitness := func(id uint64) bool { return witness(id) || vacant && v.Wanted.Find(id) == nil }
	// If a volume with one replica gained two new replicas before its witness returned, the witness
	// replaces the old replica.
	enoughReplicas := !slices.ContainsFunc(v.Voters, wasWitness) && len(v.Voters)-len(leaving) >= v.Copies-1
	for _, in := range ready {
		for _, out := range leaving {
			if beside := v.voterBeside(in); beside != 0 && beside != out {
				continue
			}
			if witness(in) == wasWitness(out) || witness(in) && enoughReplicas {
				return []pb.ConfChangeSingle{addVoter(in), remove(out)}
			}
		}
	}
	return nil
}

// voterBeside returns the voter of the same kind that is leaving a learner's node, or 0. The learner
// replaces no other voter, or a quorum could depend on that one node.
func (v *View) voterBeside(learner uint64) uint64 {
	in := v.Wanted.Find(learner)
	for _, m := range v.Wanted {
		if m.Node != "" && m.Node == in.Node && m.Witness == in.Witness && m.Role == Leaving && v.votes(m.ID) {
			return m.ID
		}
	}
	return 0
}

// promotions promotes learners when there are too few voters. It keeps the number of voters odd: an
// even number tolerates no additional failure, and has one more voter that can fail.
func promotions(ready []uint64, voters, copies int) (changes []pb.ConfChangeSingle) {
	n := min(len(ready), copies-voters)
	if (voters+n)%2 == 0 {
		n--
	}
	for _, id := range ready[:max(n, 0)] {
		changes = append(changes, addVoter(id))
	}
	return changes
}

// removals removes up to surplus leaving voters in one joint change. If they were removed one by
// one, an intermediate group could depend on a voter that is unavailable.
func removals(leaving []uint64, surplus int) (changes []pb.ConfChangeSingle) {
	for _, id := range leaving[:min(surplus, len(leaving))] {
		changes = append(changes, remove(id))
	}
	return changes
}

func addVoter(id uint64) pb.ConfChangeSingle {
	return pb.ConfChangeSingle{Type: pb.ConfChangeAddNode, NodeID: id}
}

func addLearner(id uint64) pb.ConfChangeSingle {
	return pb.ConfChangeSingle{Type: pb.ConfChangeAddLearnerNode, NodeID: id}
}

func remove(id uint64) pb.ConfChangeSingle {
	return pb.ConfChangeSingle{Type: pb.ConfChangeRemoveNode, NodeID: id}
}
