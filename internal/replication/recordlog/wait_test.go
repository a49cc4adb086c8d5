package recordlog

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

// Wait yields before it commits only if the last commit woke several waiters, which wokeMany
// records.
func TestWokeMany(t *testing.T) {
	l := &Log{acceptance: record.Acceptance{Epoch: 1, Incarnation: 1}}
	o := &Owner{log: l, name: record.Name{Epoch: 1, Incarnation: 1}}
	accepted := func(seq record.Seq) { l.acceptance.Last = seq; o.wakeReached() }
	accepted(1)
	require.False(t, o.wokeMany.Load(), "there were no waiters")
	for seq := record.Seq(2); seq <= 4; seq++ {
		o.waiters = append(o.waiters, &waiter{seq: seq, wake: make(chan struct{}, 1)})
	}
	all := slices.Clone(o.waiters)
	accepted(3)
	require.Equal(t, all[2:], o.waiters)
	require.True(t, o.wokeMany.Load())
	accepted(3)
	require.True(t, o.wokeMany.Load(), "a commit that wakes no waiter must leave the flag unchanged")
	accepted(4)
	require.False(t, o.wokeMany.Load(), "only one waiter was woken")
	for _, w := range all {
		require.Len(t, w.wake, 1)
	}
}
