package replicationtest

import (
	"bytes"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/internal/faultfs"
)

// TestOverwrittenPlacedContentSurvives overwrites large new content in the journal batch that placed
// it in the arena, and crashes once the batch is applied. Recovery must not mistake the changed
// content for a torn write. Random histories seldom reach this state.
func TestOverwrittenPlacedContentSurvives(t *testing.T) {
	tuning := defaultTuning
	tuning.MaxDelay = time.Hour // only an fsync ends a batch

	// The seed decides whether content is placed, and whether it is encrypted.
	for seed := range uint64(8) {
		h := newHistory(t, rand.New(rand.NewPCG(seed, 0)), NewDisk(t, seed), "node", tuning)
		_, err := h.vol.Create(h.caller(), h.ino(""), "file", cachefs.Node{Mode: syscall.S_IFREG | 0o640})
		require.NoError(t, err)
		for _, data := range [][]byte{bytes.Repeat([]byte("a"), 32<<10), bytes.Repeat([]byte("b"), 4<<10)} {
			_, err = h.vol.Write(h.caller(), h.ino("/file"), 0, data, false)
			require.NoError(t, err)
		}
		h.sync()
		_, err = h.group.Recover(t.Context()) // used only to wait until everything is applied
		require.NoError(t, err)
		want := DescribeFS(t, h.vol)

		h.Crash(faultfs.KeepAll)
		require.Equal(t, want, DescribeFS(t, h.vol), "seed %d", seed)
		h.Stop()
	}
}
