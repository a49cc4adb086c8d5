package replication_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/telemetry"
)

// TestIdleOwnerIsFenced checks that an owner without unaccepted records is also fenced before it
// can write another record. It could otherwise place content in arena blocks that it considers
// fresh, but that the new owner has already written.
func TestIdleOwnerIsFenced(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	old, next := c.nodes[1], c.nodes[2]
	old.own(true)
	name := record.Name{Epoch: c.epoch, Incarnation: record.Incarnation(c.epoch)}
	old.file("a", 300_000)
	require.Eventually(t, func() bool { return next.group.Status().Applied == old.group.Status().Committed }, time.Minute, time.Millisecond)
	name.Seq = old.group.Status().Acceptance.Last + 1
	next.own(false)
	next.file("b", 300_000)
	c.agree()
	require.ErrorIs(t, old.group.Append(&record.Record{Kind: record.Change, Name: name}, telemetry.SpanRef{}), recordlog.ErrFenced)
	require.ErrorIs(t, old.group.Admit(), recordlog.ErrFenced)
}
