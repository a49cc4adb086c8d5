package volume_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestBringTo(t *testing.T) {
	for name, c := range map[string]struct {
		witness, unavailable string
		moves                []string
		nodes, voters        string
	}{
		"to a node with a replica":        {"", "", []string{"n2"}, "n1 n2 n3", "n1 n2 n3"},
		"the old node is replaced":        {"", "", []string{"n4"}, "n4 n2 n3", "n2 n3"},
		"a failed node is replaced first": {"", "n3", []string{"n4"}, "n1 n2 n4", "n1 n2"},
		"back during the rebuild":         {"", "", []string{"n4", "n1"}, "n1 n2 n3", "n1 n2 n3"},
		"onward during the rebuild":       {"", "", []string{"n4", "n2", "n5"}, "n5 n2 n3", "n2 n3"},
		"to the witness":                  {"n3", "n1", []string{"n3"}, "n1 n2 n3", "n2"},
		"to the witness, and back":        {"n3", "", []string{"n3", "n1"}, "n1 n2 n3", "n1 n2 n3"},
	} {
		v := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
		v.Witness, v.Members[2].Witness = c.witness, c.witness != ""
		for _, node := range c.moves {
			volume.BringTo(&v, node, func(n string) bool { return n == c.unavailable })
			require.NotEqual(t, node, v.Witness, name)
		}
		var staying []string
		for _, m := range v.Members {
			require.True(t, m.Votes(), "%s: only a Raft membership change removes a voter", name)
			if m.Role == v1alpha1.RoleVoter {
				staying = append(staying, m.Node)
			}
		}
		require.Equal(t, c.nodes, strings.Join(v.Nodes, " "), name)
		require.Equal(t, c.voters, strings.Join(staying, " "), name)
	}
}

func TestPermit(t *testing.T) {
	type V = v1alpha1.Volume
	id := volumetest.Replica
	join := func(replica, node, disk string) func(*V) {
		return func(v *V) { volume.Join(v, v1alpha1.Member{Replica: replica, Node: node, Disk: disk}) }
	}
	for name, c := range map[string]struct {
		change        func(*V)
		keeper, owner bool
	}{
		"join":                         {join(id("n7"), "n1", "disk-0"), true, true},
		"mark its own replica lost":    {func(v *V) { v.MarkLost(id("n1")) }, true, true},
		"announce":                     {func(v *V) { volume.Announce(v, 9, []string{id("n1")}, nil) }, true, true},
		"an epoch":                     {func(v *V) { volume.NextEpoch(v, 0) }, false, true},
		"an epoch above the log's":     {func(v *V) { volume.NextEpoch(v, 700) }, false, true},
		"the size of its pod":          {func(v *V) { v.Size = 2 << 30 }, false, true},
		"a size above its pod's":       {change: func(v *V) { v.Size = 3 << 30 }},
		"an epoch back":                {change: func(v *V) { v.Epoch--; v.Incarnation-- }},
		"join in another's directory":  {change: join(id("n7"), "n1", "disk-1")},
		"join on another node":         {change: join(id("n7"), "n2", "disk-0")},
		"join twice":                   {change: func(v *V) { v.Members = append(v.Members, v.Members[0]) }},
		"join as a path":               {change: join("../x", "n1", "disk-0")},
		"mark another replica lost":    {change: func(v *V) { v.MarkLost(id("n2")) }},
		"drop a voter without the log": {change: func(v *V) { v.Members = v.Members[:2] }},
		"move a member":                {change: func(v *V) { v.ConfIndex++; v.Members[1].Disk = "disk-1" }},
		"another node":                 {change: func(v *V) { v.Nodes[2] = "n4" }},
		"another origin":               {change: func(v *V) { v.RestoredFrom = "@monday" }},
		"become the sole survivor":     {change: func(v *V) { v.Survivor = id("n1") }},
		"return to Pending":            {change: func(v *V) { v.Phase = v1alpha1.VolumePending }},
	} {
		was := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
		now := was.Clone()
		c.change(&now)
		for owner, want := range map[bool]bool{true: c.owner, false: c.keeper} {
			err := volume.Permit(was, now, volume.Server{Node: "n1", Disk: "disk-0", Owner: owner, Size: 2 << 30})
			require.Equal(t, want, err == nil, "%s, as owner %v: %v", name, owner, err)
		}
	}
}

func TestAnnounceIgnoresStaleAndUnchangedMembership(t *testing.T) {
	id := volumetest.Replica
	v := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	require.False(t, volume.Announce(&v, 5, []string{id("n1"), id("n2"), id("n3")}, nil), "a new leader does not change the membership")
	require.True(t, volume.Announce(&v, 9, []string{id("n1")}, nil))
	require.False(t, volume.Announce(&v, 8, []string{id("n2")}, nil), "an announcement from a stale leader")
	require.Len(t, v.Members, 1)
}

func TestNextEpochSkipsALostGrant(t *testing.T) {
	v := v1alpha1.Volume{Epoch: 3, Incarnation: 3}
	volume.NextEpoch(&v, 257)
	require.Greater(t, v.Epoch, uint64(512))
	require.EqualValues(t, v.Epoch, v.Incarnation)
}
