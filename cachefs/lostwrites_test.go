package cachefs

import (
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// TestMappedWritesOnAFullVolume checks that the writeback of memory-mapped pages succeeds in full
// even if it exceeds the volume's size. If the disk itself is full, the data is lost and the file
// reports an error from then on, because the kernel does not retry.
func TestMappedWritesOnAFullVolume(t *testing.T) {
	disk := &fullDisk{&recordingLog{}, 1 << 40}
	fs, err := Open(t.Context(), Config{Log: disk, State: disk, Epoch: 1, Incarnation: 1, Session: 7, NewSession: true, Size: 10 * record.BlockSize,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	defer fs.Close()
	a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	stored := func(off uint64, n int) (int, error) {
		return fs.Write(&Caller{Stored: true}, a.Ino, off, make([]byte, n), false)
	}
	n, err := fs.Write(&Caller{}, a.Ino, 0, make([]byte, 20*record.BlockSize), false)
	require.NoError(t, err)
	require.Equal(t, 10*record.BlockSize, n)
	n, err = stored(8*record.BlockSize, 30*record.BlockSize)
	require.NoError(t, err)
	require.Equal(t, 30*record.BlockSize, n)
	s := fs.Statfs()
	require.EqualValues(t, 38*record.BlockSize, s.Used)
	require.Zero(t, s.Avail)
	_, err = fs.Write(&Caller{}, a.Ino, 40*record.BlockSize, make([]byte, 1), false)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.NoError(t, fs.MappedWriteError(a.Ino), "a failed write(2) is reported to its caller, so it is not lost")

	disk.freeBytes = 0
	_, err = stored(50*record.BlockSize, record.BlockSize)
	require.ErrorIs(t, err, syscall.ENOSPC)
	disk.freeBytes = 1 << 40
	_, err = stored(60*record.BlockSize, record.BlockSize)
	require.NoError(t, err)
	require.ErrorIs(t, fs.MappedWriteError(a.Ino), syscall.EIO)
	require.NoError(t, fs.MappedWriteError(meta.Root))
}
