package members

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// nextChange decides what to change, in this order:
//
//  1. Learners that are to leave go, and learners that the object names come.
//  2. Where there are too few voters, learners that are filled become voters.
//  3. Where there are enough, such a learner replaces a voter that is to leave.
//  4. Where there are too many, those that are to leave go without a substitute.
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
		if slices.ContainsFunc(v.Voters, want.IsWitness) { // one is enough
			ready = slices.DeleteFunc(ready, want.IsWitness)
		}
		return promotions(ready, len(v.Voters), v.Copies)
	}
	// Those that have least go first.
	leaving := slices.DeleteFunc(slices.Clone(v.Voters), func(id uint64) bool { return !want.leaves(id) })
	slices.SortStableFunc(leaving, func(a, b uint64) int { return cmp.Compare(v.match(a), v.match(b)) })
	if changes := replacement(v, ready, leaving); changes != nil {
		return changes
	}
	return removals(leaving, surplus)
}

// exchanged has a witness replace a witness, or a copy a copy, so that there is never a majority without
// content.
func replacement(v *View, ready, leaving []uint64) []pb.ConfChangeSingle {
	witness := v.Wanted.IsWitness
	// A voter that the object does not name was the witness, if there is to be one and no other voter is.
	vacant := !slices.ContainsFunc(v.Voters, witness) &&
		slices.ContainsFunc(v.Wanted, func(m Member) bool { return m.Witness })
	wasWitness := func(id uint64) bool { return witness(id) || vacant && v.Wanted.Find(id) == nil }
	// Where a volume of one copy got two new ones before its witness was back, the witness replaces the old
	// copy.
	enoughReplicas := !slices.ContainsFunc(v.Voters, wasWitness) && len(v.Voters)-len(leaving) >= v.Copies-1
	for _, in := range ready {
		for _, out := range leaving {
			if witness(in) == wasWitness(out) || witness(in) && enoughReplicas {
				return []pb.ConfChangeSingle{addVoter(in), remove(out)}
			}
		}
	}
	return nil
}

// added has learners become voters where there are too few: so many at once that the number is odd, because
// an even one survives no more losses, and more of them can happen.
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

// removed has as many of those that leave go as there are too many, all in one joint change: between two
// changes of one each, a smaller group might wait for one that is away.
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
