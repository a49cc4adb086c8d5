package dev

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
)

// TestSurvivorSelection checks that the survivor is the replica that Raft would elect, not the one
// that has applied the most. A replica that is being rebuilt is chosen only if there is no other,
// and all candidates must respond.
func TestSurvivorSelection(t *testing.T) {
	voter := func(id string) v1alpha1.Member {
		return v1alpha1.Member{Replica: id, Node: "node-" + id, Role: v1alpha1.RoleVoter}
	}
	at := func(term, last, applied uint64) status.Hosted {
		return status.Hosted{State: status.InSync, LastTerm: term, Last: last, Applied: applied}
	}
	hollow := at(9, 900, 0)
	hollow.State = status.Rebuilding
	broken := at(9, 900, 900)
	broken.Error = "it stopped"
	lost, witness, learner, leaving := voter("c"), voter("c"), voter("c"), voter("c")
	lost.Lost, witness.Witness, learner.Role, leaving.Role = true, true, v1alpha1.RoleLearner, v1alpha1.RoleLeaving
	for _, c := range []struct {
		name    string
		third   v1alpha1.Member
		hosted  map[string]status.Hosted
		best    string
		refused string
	}{
		{"longest log wins within a term", voter("c"), map[string]status.Hosted{"a": at(3, 10, 10), "b": at(3, 12, 9), "c": at(3, 11, 11)}, "b", ""},
		{"newer term beats longer log", voter("c"), map[string]status.Hosted{"a": at(3, 500, 500), "b": at(2, 900, 400), "c": at(4, 100, 90)}, "c", ""},
		{"first member wins a tie", voter("c"), map[string]status.Hosted{"a": at(3, 12, 5), "b": at(3, 12, 12), "c": at(3, 12, 9)}, "a", ""},
		{"complete replica beats rebuilding replica", voter("c"), map[string]status.Hosted{"a": at(3, 10, 10), "b": at(3, 9, 9), "c": hollow}, "a", ""},
		{"rebuilding replica is the last resort", voter("c"), map[string]status.Hosted{"a": hollow, "b": hollow, "c": hollow}, "a", ""},
		{"leaving member is eligible", leaving, map[string]status.Hosted{"a": at(3, 10, 10), "b": at(3, 9, 9), "c": at(3, 11, 9)}, "c", ""},
		{"lost member is not eligible", lost, map[string]status.Hosted{"a": at(3, 10, 10), "b": at(3, 9, 9), "c": at(9, 90, 90)}, "a", ""},
		{"witness is not eligible", witness, map[string]status.Hosted{"a": at(3, 8, 8), "b": at(3, 9, 9), "c": at(9, 90, 0)}, "b", ""},
		{"learner is not eligible", learner, map[string]status.Hosted{"a": at(3, 8, 8), "b": at(3, 9, 9), "c": at(9, 90, 90)}, "b", ""},
		{"one replica does not respond", voter("c"), map[string]status.Hosted{"a": at(3, 10, 10), "b": at(3, 9, 9)}, "", "replica c on node node-c is not responding"},
		{"one replica reports an error", voter("c"), map[string]status.Hosted{"a": at(3, 10, 10), "b": at(3, 9, 9), "c": broken}, "", "it stopped"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := &v1alpha1.Volume{Name: "v", Members: []v1alpha1.Member{voter("a"), voter("b"), c.third}}
			best, loss, err := survivorOf(o, c.hosted)
			if c.refused != "" {
				require.ErrorContains(t, err, c.refused)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.best, best)
			require.Equal(t, Loss{Volume: "v", Survivor: best, Node: "node-" + best, Applied: c.hosted[best].Applied}, loss)
		})
	}
	gone := voter("a")
	gone.Lost = true
	_, _, err := survivorOf(&v1alpha1.Volume{Members: []v1alpha1.Member{gone}}, nil)
	require.ErrorIs(t, err, errNothingLeft)
}

// TestStuck checks that a volume whose object lists enough live disks counts as having lost quorum
// only if all its replicas respond and none knows a leader.
func TestStuck(t *testing.T) {
	a := v1alpha1.Member{Replica: "a", Role: v1alpha1.RoleVoter}
	learner := v1alpha1.Member{Replica: "b", Role: v1alpha1.RoleLearner}
	lost := v1alpha1.Member{Replica: "c", Role: v1alpha1.RoleLeaving, Lost: true}
	alone := status.Hosted{State: status.Syncing}
	led := status.Hosted{State: status.Syncing, Leader: "b"}
	broken := status.Hosted{Error: "it stopped"}
	for _, c := range []struct {
		name   string
		hosted map[string]status.Hosted
		want   bool
	}{
		{"no replica knows a leader", map[string]status.Hosted{"a": alone, "b": alone}, true},
		{"one replica knows a leader", map[string]status.Hosted{"a": alone, "b": led}, false},
		{"one replica does not respond", map[string]status.Hosted{"a": alone}, false},
		{"one replica reports an error", map[string]status.Hosted{"a": alone, "b": broken}, false},
	} {
		o := &v1alpha1.Volume{Phase: v1alpha1.VolumeReady, Replicas: 3, Members: []v1alpha1.Member{a, learner, lost}}
		require.Equal(t, c.want, stuck(o, c.hosted), c.name)
		o.Phase = v1alpha1.VolumeBootstrapping
		require.False(t, stuck(o, c.hosted), "%s: a bootstrapping volume is not stuck", c.name)
	}
	require.False(t, stuck(&v1alpha1.Volume{Phase: v1alpha1.VolumeReady, Members: []v1alpha1.Member{a}}, map[string]status.Hosted{"a": alone}), "a single-replica volume needs no leader")
}
