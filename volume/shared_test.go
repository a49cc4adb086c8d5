package volume_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestTheNodeOfAClientOnlyWatches(t *testing.T) {
	o := volumetest.Shared(volumetest.Client("a", "n4"), volumetest.Client("b", "n2"), volumetest.Client("c", "n4"))
	require.Equal(t, []string{"n1", "n2", "n3", "n4"}, volume.Watchers(o))
	require.Equal(t, []string{"n1", "n2", "n3"}, volume.Concerned(o))
	require.Contains(t, o.Labels, volume.NodeLabel("n4"))
	o.Status.Clients = nil
	volume.Label(o)
	require.NotContains(t, o.Labels, volume.NodeLabel("n4"))
}

func TestWhoMayOwnASharedVolume(t *testing.T) {
	for name, c := range map[string]struct {
		node   string
		change func(*v1alpha1.Volume)
		may    bool
	}{
		"a replica":              {"n2", func(*v1alpha1.Volume) {}, true},
		"a client":               {"n4", func(*v1alpha1.Volume) {}, false},
		"a witness":              {"n2", func(v *v1alpha1.Volume) { v.Members[1].Witness = true }, false},
		"a lost replica":         {"n2", func(v *v1alpha1.Volume) { v.Members[1].Lost = true }, false},
		"the first node":         {"n1", func(v *v1alpha1.Volume) { v.Phase = v1alpha1.VolumePending }, true},
		"another node, when new": {"n2", func(v *v1alpha1.Volume) { v.Phase = v1alpha1.VolumePending }, false},
	} {
		was := volumetest.Shared(volumetest.Client("a", "n4")).Volume()
		c.change(&was)
		require.Equal(t, c.may, volume.MayOwn(&was, c.node), name)
		now := was.Clone()
		now.OwnerNode = c.node
		volume.AdvanceEpoch(&now, volume.Grant)
		require.Equal(t, c.may, volume.Permit(was, now, volume.Server{Node: c.node, Owner: true}) == nil, name)
		require.Error(t, volume.Permit(was, now, volume.Server{Node: c.node}), name)
	}
}

func TestAnOwnerCannotChangeItsClients(t *testing.T) {
	for name, change := range map[string]func(*v1alpha1.Volume){
		"add":      func(v *v1alpha1.Volume) { v.Clients = append(v.Clients, volumetest.Client("b", "n1")) },
		"remove":   func(v *v1alpha1.Volume) { v.Clients = nil },
		"mark":     func(v *v1alpha1.Volume) { v.Clients[0].Lost = true },
		"settings": func(v *v1alpha1.Volume) { v.OwnerSettings = "other" },
		"unshare":  func(v *v1alpha1.Volume) { v.Shared = false },
	} {
		was := volumetest.Shared(volumetest.Client("a", "n4")).Volume()
		now := was.Clone()
		change(&now)
		require.Error(t, volume.Permit(was, now, volume.Server{Node: "n1", Owner: true}), name)
	}
}
