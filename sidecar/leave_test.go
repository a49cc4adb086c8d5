package sidecar

import (
	"io"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/identity"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestOneIsGivenLeaveAtATime(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	hosts, states := map[diskdir.ID]*host{}, map[diskdir.ID]memberStatus{}
	var ids []diskdir.ID
	for _, m := range o.Members {
		id, err := diskdir.ParseID(m.Replica)
		require.NoError(t, err)
		h := newHost(&Config{Node: m.Node}, nil, nil, nil)
		h.learn(o)
		h.hosted[id] = &hosted{volume: o.Name, id: id}
		ids, hosts[id], states[id] = append(ids, id), h, memberStatus{CaughtUp: true, Filled: true}
	}
	ask := func(_ *hosted, voter diskdir.ID) error { return hosts[voter].stays(states[voter]) }
	first, second := hosts[ids[1]], hosts[ids[2]]
	require.NoError(t, first.askLeave(func(r *hosted, voter diskdir.ID) error {
		require.Error(t, second.askLeave(ask), "two are given leave at once")
		return ask(r, voter)
	}))
	require.Error(t, second.askLeave(ask), "two are given leave at once")

	first.leaving.Store(false) // its successor
	states[ids[1]] = memberStatus{Filled: true}
	require.ErrorContains(t, second.askLeave(ask), "the one on n2: it is Syncing")
	states[ids[1]] = states[ids[0]]
	require.NoError(t, second.askLeave(ask))
}

func TestANodeVouchesForItsOwn(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	for _, c := range []struct {
		peer   identity.Identity
		member int
		heard  bool
	}{
		{identity.Identity{Node: "n1", Pod: "db-0"}, 0, true},
		{identity.Identity{Node: "n1", Keeper: true}, 0, true},
		{identity.Identity{Node: "n1", Pod: "keeper"}, 0, false},
		{identity.Identity{Node: "n2", Keeper: true}, 0, false},
		{identity.Identity{Node: "n2", Pod: "db-0"}, 1, false}, // the owner before
	} {
		require.Equal(t, c.heard, vouched(c.peer, &o, &o.Members[c.member]) == nil, "%#v", c)
	}
}

// TestTheHostRests: it looks seldom only while nothing but a changed object can bring work.
func TestTheHostRests(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	h := newHost(&Config{Node: "n2", Logger: slog.New(slog.DiscardHandler)}, nil, nil, nil)
	h.learn(o)
	require.False(t, h.hasNothingToDo(), "its replica is not open")
	id, err := diskdir.ParseID(o.Members[1].Replica)
	require.NoError(t, err)
	h.hosted[id] = &hosted{group: &peerGroup{}}
	require.True(t, h.hasNothingToDo())
	h.say(o.Name, io.EOF)
	require.False(t, h.hasNothingToDo(), "something is to be tried again")
	h.say(o.Name, nil)
	transition.Replace(&o, "n3", "n4", false)
	h.learn(o)
	require.False(t, h.hasNothingToDo(), "members change")
}
