package host

import (
	"io"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

// TestHostIsIdleOnlyWithoutPendingWork checks that the host polls slowly only while nothing but a
// change to a Volume object can cause work.
func TestHostIsIdleOnlyWithoutPendingWork(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	h := New(Config{Node: "n2", Advise: noAdvice, Logger: slog.New(slog.DiscardHandler)})
	h.volumes.put(o)
	require.False(t, h.isIdle(), "the local replica is not open")
	id, err := diskdir.ParseID(o.Members[1].Replica)
	require.NoError(t, err)
	h.replicas.byID[id] = &Replica{group: &peerGroup{}}
	require.True(t, h.isIdle())
	h.errs.report(o.Name, io.EOF)
	require.False(t, h.isIdle(), "a failure must be retried")
	h.errs.report(o.Name, nil)
	transition.Replace(&o, "n3", "n4", false)
	h.volumes.put(o)
	require.False(t, h.isIdle(), "the membership is changing")
}
