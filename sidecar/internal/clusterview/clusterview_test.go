package clusterview

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestPeerMayActOnlyForItsOwnNode(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	for _, c := range []struct {
		peer    identity.Identity
		member  int
		allowed bool
	}{
		{identity.Identity{Node: "n1", Pod: "db-0"}, 0, true},
		{identity.Identity{Node: "n1", Keeper: true}, 0, true},
		{identity.Identity{Node: "n1", Pod: "keeper"}, 0, false},
		{identity.Identity{Node: "n2", Keeper: true}, 0, false},
		{identity.Identity{Node: "n2", Pod: "db-0"}, 1, false}, // a former owner on another node
	} {
		require.Equal(t, c.allowed, AuthorizePeer(c.peer, &o, &o.Members[c.member]) == nil, "%#v", c)
	}
}
