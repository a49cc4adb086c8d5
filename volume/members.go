package volume

import (
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// HasMember reports whether a node has a member whose disk is not lost.
func HasMember(v *v1alpha1.Volume, node string) bool {
	return slices.ContainsFunc(v.Members, func(m v1alpha1.Member) bool { return m.Node == node && !m.Lost })
}

// Join adds an empty replica as a learner. When the last member of a new volume joins, all members
// become voters.
func Join(v *v1alpha1.Volume, m v1alpha1.Member) {
	m.Role, m.Witness = v1alpha1.RoleLearner, v.Witness == m.Node
	v.Members = append(v.Members, m)
	bootstrap(v)
}

func bootstrap(v *v1alpha1.Volume) {
	nodes, absent := Nodes(v), func(node string) bool { return !HasMember(v, node) }
	if v.Phase != v1alpha1.VolumePending || len(nodes) < v.Voters() || slices.ContainsFunc(nodes, absent) {
		return
	}
	for i := range v.Members {
		v.Members[i].Role, v.Members[i].Filled = v1alpha1.RoleVoter, v.UsesReplicaGroup()
	}
	v.Phase = v1alpha1.VolumeBootstrapping
}

// Announce records the voters and learners as of a log index. It returns false if the object
// already has this membership or a newer one.
func Announce(v *v1alpha1.Volume, index uint64, voters, learners []string) bool {
	if index <= v.ConfIndex {
		return false
	}
	var members []v1alpha1.Member
	for _, m := range v.Members {
		switch votes, learns := slices.Contains(voters, m.Replica), slices.Contains(learners, m.Replica); {
		case m.Votes() && !votes && !learns:
			continue
		case m.Role == v1alpha1.RoleLearner && votes:
			m.Role = v1alpha1.RoleVoter
		case m.Role == v1alpha1.RoleVoter && learns: // the witness is demoted when only one replica remains
			m.Role = v1alpha1.RoleLearner
		}
		members = append(members, m)
	}
	if slices.Equal(members, v.Members) {
		return false
	}
	v.Members, v.ConfIndex = members, index
	return true
}

// leave marks the voters on a node for replacement, and removes its learners immediately.
func leave(v *v1alpha1.Volume, node string, lost bool) {
	v.Members = slices.DeleteFunc(v.Members, func(m v1alpha1.Member) bool { return m.Node == node && !m.Votes() })
	for i := range v.Members {
		if m := &v.Members[i]; m.Node == node {
			m.Role, m.Lost = v1alpha1.RoleLeaving, m.Lost || lost
		}
	}
}

// cancelLeave undoes leave for a node that is part of the desired placement again.
func cancelLeave(v *v1alpha1.Volume, node string) {
	for i := range v.Members {
		m := &v.Members[i]
		if m.Node == node && m.Role == v1alpha1.RoleLeaving && !m.Lost && m.Witness == (v.Witness == node) {
			m.Role = v1alpha1.RoleVoter
			return
		}
	}
}

// SetLost records whether the disk of a node is permanently lost.
func SetLost(v *v1alpha1.Volume, node string, lost bool) {
	for i := range v.Members {
		if m := &v.Members[i]; m.Node == node {
			m.Lost = lost
		}
	}
}

// Describe formats the members for use in a message.
func Describe(v *v1alpha1.Volume) string {
	var list []string
	for _, m := range v.Members {
		text := m.Role + " on " + m.Node
		if m.Witness {
			text = "witness (" + m.Role + ") on " + m.Node
		}
		if m.Lost {
			text += ", lost"
		}
		list = append(list, text)
	}
	return strings.Join(list, "; ")
}

// WantedOn reports whether a node should have a member. A new single-replica volume accepts any
// node, because its replica is created wherever the owner runs.
func WantedOn(v *v1alpha1.Volume, node string) bool {
	return slices.Contains(v.Nodes, node) || !v.UsesReplicaGroup() && v.Phase == v1alpha1.VolumePending
}
