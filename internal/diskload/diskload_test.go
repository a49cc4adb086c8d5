package diskload

import (
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
)

// transfer returns the sizes of the requests for 1 MiB, each of which takes the given time.
func transfer(t *testing.T, d *Disk, each time.Duration) (sizes []int) {
	next := int64(0)
	n, err := d.Transfer(make([]byte, 1<<20), 0, func(b []byte, off int64) (int, error) {
		assert.Equal(t, next, off)
		sizes, next = append(sizes, len(b)), next+int64(len(b))
		time.Sleep(each)
		return len(b), nil
	})
	assert.NoError(t, err)
	assert.Equal(t, 1<<20, n)
	return sizes
}

func TestTransfersYieldOnlyToApplications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New()
		require.Equal(t, []int{1 << 20}, transfer(t, d, time.Millisecond))

		d.Used()
		start := time.Now()
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() { assert.Equal(t, slices.Repeat([]int{PieceBytes}, 8), transfer(t, d, time.Millisecond)) })
		}
		all.Wait()
		require.Equal(t, 32*time.Millisecond, time.Since(start), "one piece is in flight at a time")
		require.Len(t, transfer(t, d, maxDelay), 2, "a saturated disk does not starve the transfer")

		time.Sleep(idleAfter)
		require.Len(t, transfer(t, d, time.Millisecond), 1)
	})
}

func TestOneFastSyncDisprovesLatency(t *testing.T) {
	d := New()
	for range latentSyncs {
		require.False(t, d.HasLatency())
		d.Synced(time.Millisecond)
	}
	require.True(t, d.HasLatency())
	d.Synced(100 * time.Microsecond)
	require.False(t, d.HasLatency())
}

func TestWritebackKeepsUpWithoutBursts(t *testing.T) {
	for _, piecesPerFlush := range []int{1, 10} {
		synctest.Test(t, func(t *testing.T) {
			const pieces = 4096
			var written, largest int
			w := NewWriteback(func(piece ...Range) {
				assert.EqualValues(t, written*PieceBytes, piece[0].Off, "oldest first")
				written, largest = written+len(piece), max(largest, len(piece))
				time.Sleep(time.Duration(piecesPerFlush) * time.Millisecond)
			})
			for i := range int64(pieces) {
				w.Add(Range{i * PieceBytes, PieceBytes})
				w.Add(Range{i * PieceBytes, pageBytes}) // a rewrite adds nothing
				time.Sleep(time.Millisecond)
			}
			w.Drain()
			require.Equal(t, pieces, written)
			require.Equal(t, piecesPerFlush, largest)
		})
	}
}

func TestCached(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, make([]byte, pageBytes), 0o600))
	require.NoError(t, os.Truncate(name, 8<<20))
	f, err := disk.OS.Open(name)
	require.NoError(t, err)
	defer f.Close()
	require.True(t, Cached(f, Range{0, pageBytes}))
	require.False(t, Cached(f, Range{0, 8 << 20}))
}
