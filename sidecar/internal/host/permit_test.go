package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestOneShutdownPermitAtATime(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	hosts, states := map[diskdir.ID]*Host{}, map[diskdir.ID]memberStatus{}
	var ids []diskdir.ID
	for _, m := range o.Members {
		id, err := diskdir.ParseID(m.Replica)
		require.NoError(t, err)
		h := New(Config{Node: m.Node})
		h.volumes.put(o)
		h.replicas.byID[id] = &Replica{volume: o.Name, id: id}
		ids, hosts[id], states[id] = append(ids, id), h, memberStatus{CaughtUp: true, Filled: true}
	}
	ask := func(_ *Replica, voter diskdir.ID) error { return hosts[voter].permit.checkAvailable(states[voter]) }
	first, second := hosts[ids[1]], hosts[ids[2]]
	require.NoError(t, first.permit.acquire(func(r *Replica, voter diskdir.ID) error {
		require.Error(t, second.permit.acquire(ask), "two keepers hold a shutdown permit at once")
		return ask(r, voter)
	}))
	require.Error(t, second.permit.acquire(ask), "two keepers hold a shutdown permit at once")

	first.permit.leaving.Store(false) // simulate a restart of the first keeper
	states[ids[1]] = memberStatus{Filled: true}
	require.ErrorContains(t, second.permit.acquire(ask), "the replica on n2: the replica is Syncing")
	states[ids[1]] = memberStatus{Lagging: true}
	require.Equal(t, "InSync", stateOfReplica(states[ids[1]]))
	require.ErrorContains(t, second.permit.acquire(ask), "lagging")
	states[ids[1]] = states[ids[0]]
	require.NoError(t, second.permit.acquire(ask))
}
