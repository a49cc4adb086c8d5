package ship_test

import (
	"context"
	"crypto/rand"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// TestAnInterruptedStandbyDoesNotRereadItsCopy cancels the installation of a final snapshot, as a
// promotion does.
func TestAnInterruptedStandbyDoesNotRereadItsCopy(t *testing.T) {
	v, disk := newVolume(t, 1, ship.Config{}), replicationtest.NewDisk(t, 1)
	p := snapshot.Place{FS: disk, Disks: "node", Volume: "data", UID: string(v.id), Keys: v.keys(v.Key()),
		Rand: rand.Reader, Logger: quiet}
	v.write(40)
	require.NoError(t, v.snapshot(t.Context()))
	require.NoError(t, p.Follow(t.Context(), v.client(), true))
	require.NoError(t, v.snapshot(t.Context()))

	ctx, promote := context.WithCancel(t.Context())
	defer promote()
	var reads atomic.Int64
	disk.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Rename {
			promote()
		} else if op.Kind == faultfs.Read && strings.HasSuffix(op.Path, "/arena") {
			reads.Add(1)
		}
		return nil
	}})
	require.ErrorIs(t, p.Follow(ctx, v.client(), true), context.Canceled)
	require.NoError(t, p.Follow(t.Context(), v.client(), true))
	require.Zero(t, reads.Load())
}
