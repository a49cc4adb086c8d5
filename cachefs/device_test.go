package cachefs

import (
	"bytes"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// temporarilyFullLog is a log that reports ENOSPC until a given time.
type temporarilyFullLog struct {
	recordingLog
	until time.Time
}

func (l *temporarilyFullLog) Room(int64) error {
	if time.Now().Before(l.until) {
		return syscall.ENOSPC
	}
	return nil
}

func newDevice(t *testing.T, size uint64) (*Device, *temporarilyFullLog) {
	log := &temporarilyFullLog{}
	fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, NewSession: true, Size: size,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	t.Cleanup(fs.Close)
	d, err := fs.OpenDevice(t.Context())
	require.NoError(t, err)
	_, err = fs.SetAttr(&Caller{}, d.Ino(), SetAttr{Size: &size})
	require.NoError(t, err)
	return d, log
}

func TestDeviceIsWritableToItsFullSize(t *testing.T) {
	const size, block = record.ChunkSize, record.BlockSize
	d, log := newDevice(t, size)
	want := bytes.Repeat([]byte{1}, size)
	require.NoError(t, d.Write(nil, 0, want))
	require.NoError(t, d.Write(nil, 0, want), "a fully written device can be overwritten")
	require.ErrorIs(t, d.Write(nil, size-block, make([]byte, 2*block)), syscall.EINVAL)

	clear(want[:3*block])
	require.NoError(t, d.Write(nil, 0, want[:block]))
	require.Len(t, log.appended[len(log.appended)-1].Muts, 1, "an overwrite changes its chunk, and no inode")
	for range 2 { // the second discard simulates a re-sent request
		require.NoError(t, d.Discard(nil, block, 2*block))
	}
	require.EqualValues(t, 2*block, d.Discarded())
	require.EqualValues(t, size-2*block, d.fs.Used())
	have := make([]byte, size)
	_, err := d.Read(nil, 0, have)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, have))
}

func TestDeviceWaitsForFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, log := newDevice(t, record.ChunkSize)
		data := make([]byte, record.BlockSize)
		for range 2 {
			log.until = time.Now().Add(fullDiskTimeout - 5*time.Second)
			require.NoError(t, d.Write(nil, 0, data))
		}
		start := time.Now()
		log.until = start.Add(time.Hour)
		for range 2 {
			require.ErrorIs(t, d.Write(nil, 0, data), syscall.ENOSPC)
		}
		require.Equal(t, fullDiskTimeout, time.Since(start), "only the first write waits for free space")
		require.EqualValues(t, 2, d.Failures())
	})
}

func TestFormattedDiskIsNeverRecreated(t *testing.T) {
	d, _ := newDevice(t, record.ChunkSize)
	require.NoError(t, d.fs.SetDiskType(t.Context(), "xfs"))
	require.NoError(t, d.fs.DropUnformatted())
	require.NoError(t, d.fs.Unlink(&Caller{}, meta.Root, meta.DiskName))
	_, err := d.fs.OpenDevice(t.Context())
	require.ErrorIs(t, err, syscall.ENOENT)
}
