package check_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestFrozenStates checks that a snapshot waiting for upload yields a note, and that corrupting the
// snapshot yields a finding that names it.
func TestFrozenStates(t *testing.T) {
	h := replicationtest.NewMemHistory(t, rand.New(rand.NewPCG(1, 1)))
	defer h.Stop()
	a, err := h.Volume().Create(&cachefs.Caller{}, meta.Root, "file", cachefs.Node{Mode: 0o100644})
	require.NoError(t, err)
	write := func(fill byte) {
		_, err := h.Volume().Write(&cachefs.Caller{}, a.Ino, 0, append(make([]byte, 4095), fill), false)
		require.NoError(t, err)
	}
	write(1)
	dir := h.Freeze("first").Dir()
	write(2)
	h.Freeze("second")
	write(3)
	require.NoError(t, h.Sync())
	for file, at := range map[string]int64{"": 0, "/header": 20, "/undo": 5000} {
		fs := crashImage(t, h, faultfs.Killed)
		if file != "" {
			require.NoError(t, fs.Flip(dir+file, at, 0))
		}
		report := run(t, fs, h.Root())
		require.Contains(t, fmt.Sprint(report.Notes), "second: waiting for upload to the bucket")
		if file == "" {
			require.Empty(t, report.Findings)
			continue
		}
		require.Len(t, report.Findings, 1)
		require.Equal(t, dir, report.Findings[0].Path)
	}
}
