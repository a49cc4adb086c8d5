package inventory

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/schedule"
)

func TestEachVolumeKeepsItsOwnSnapshots(t *testing.T) {
	times, err := schedule.Parse("@daily", time.UTC, schedule.Keep{Last: 1})
	require.NoError(t, err)
	in := func(name string, members ...Member) Group {
		return Group{Name: name, Schedule: "class.a", Members: members}
	}
	groups := []Group{
		in("deleted-1", Member{ID: "deleted", Number: 1}),
		in("deleted-2", Member{ID: "deleted", Number: 2}),
		in("pair-1", Member{ID: "data", Number: 1}, Member{ID: "wal", Number: 1}),
		in("pair-2", Member{ID: "data", Number: 2}, Member{ID: "wal", Number: 2}),
		in("data-3", Member{ID: "data", Number: 3}),
		in("slow-clock", Member{ID: "moved", Number: 2}),
		in("fast-clock", Member{ID: "moved", Number: 1}),
		{Name: "being-deleted", Schedule: "class.a", Deleting: true, Members: []Member{{ID: "data", Number: 4}}},
		{Name: "manual", Members: []Member{{ID: "wal", Number: 3}}},
	}
	kept := Series{Name: "class.a", Schedule: times}.kept(groups)
	maps.DeleteFunc(kept, func(_ string, keep bool) bool { return !keep })
	require.Equal(t, []string{"data-3", "deleted-2", "fast-clock", "pair-2", "slow-clock"}, slices.Sorted(maps.Keys(kept)))
}
