package cachefs

import (
	"bytes"
	"context"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// recordingLog collects records and never applies them, so all state stays in the overlay.
type recordingLog struct {
	State    // the store is always empty
	appended []*record.Record
}

func (l *recordingLog) Append(r *record.Record, _ telemetry.SpanRef) error {
	l.appended = append(l.appended, r)
	return nil
}
func (l *recordingLog) OnApplied(func([]*record.Record))                  {}
func (l *recordingLog) Answer(_, _ uint64) ([]byte, bool)                 { return nil, false }
func (l *recordingLog) Admit() error                                      { return nil }
func (l *recordingLog) Room(int64) error                                  { return nil }
func (l *recordingLog) Get([]byte) ([]byte, bool, error)                  { return nil, false, nil }
func (l *recordingLog) Scan(_, _ []byte, _ func(k, v []byte) error) error { return nil }
func (l *recordingLog) Wait(context.Context, record.Seq) (telemetry.SpanRef, error) {
	return telemetry.SpanRef{}, nil
}

// uniques returns the request IDs of the records from index n on.
func (l *recordingLog) uniques(n int) []uint64 {
	var all []uint64
	for _, r := range l.appended[n:] {
		all = append(all, r.Unique)
	}
	return all
}

// TestFallocateIsDoneWithItsLastRecord checks that only the last record of a multi-record request
// carries the request ID. Otherwise, the next process could treat a half-finished request as done.
func TestFallocateIsDoneWithItsLastRecord(t *testing.T) {
	log := &recordingLog{}
	fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, Session: 7, NewSession: true, Size: 1 << 40,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	defer fs.Close()
	a, err := fs.Create(&Caller{Unique: 2}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	size := uint64(600 * record.ChunkSize) // more chunks than fit in one record
	_, err = fs.SetAttr(&Caller{Unique: 4}, a.Ino, SetAttr{Size: &size})
	require.NoError(t, err)
	fill := func() {
		for off := uint64(0); off < size; off += record.ChunkSize {
			_, err := fs.Write(&Caller{Unique: 4}, a.Ino, off+8192, make([]byte, 8192), false)
			require.NoError(t, err)
		}
	}
	for _, c := range []struct {
		name   string
		mode   uint32
		off, n uint64
		want   []uint64
	}{
		{"a hole in one record", FallocPunchHole | FallocKeepSize, 0, 4096, []uint64{6}},
		{"a hole that ends in the last chunk of one record", FallocPunchHole | FallocKeepSize, 0, 511*record.ChunkSize + 10, []uint64{6}},
		{"a hole that needs one chunk more than a record holds", FallocPunchHole | FallocKeepSize, 0, 512*record.ChunkSize + 10, []uint64{0, 6}},
		{"a hole in two records", FallocPunchHole | FallocKeepSize, 0, size, []uint64{0, 6}},
		{"a reservation, and zeros in two records", FallocZeroRange | FallocKeepSize, 0, 2 * size, []uint64{0, 0, 6}},
		{"the same, and a new size", FallocZeroRange, 0, size + 1, []uint64{0, 0, 0, 6}},
		{"a new size", 0, 0, size + 2, []uint64{6}},
		{"a range that is already allocated", 0, 0, size, []uint64{6}},
		{"past EOF, keeping the size", FallocKeepSize, size, 2 * size, []uint64{6}},
		{"a hole in reserved space", FallocPunchHole | FallocKeepSize, 0, 4096, []uint64{0, 6}},
		{"a hole past EOF", FallocPunchHole | FallocKeepSize, 2 * size, size, []uint64{6}},
	} {
		fill()
		n := len(log.appended)
		require.NoError(t, fs.Fallocate(&Caller{Unique: 6}, a.Ino, c.mode, c.off, c.n), c.name)
		require.Equal(t, c.want, log.uniques(n), c.name)
	}
}

// TestPunchTheLargestFile checks that punching a sparse file of the maximum size takes one record.
func TestPunchTheLargestFile(t *testing.T) {
	fs, log := newFS(t, 1<<30)
	a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	for _, off := range []uint64{0, 5 << 40, MaxFileSize - 1} {
		n, err := fs.Write(&Caller{}, a.Ino, off, []byte("some"), false)
		require.NoError(t, err)
		require.Equal(t, min(4, int(MaxFileSize-off)), n)
	}
	_, err = fs.Write(&Caller{}, a.Ino, MaxFileSize, []byte("some"), false)
	require.ErrorIs(t, err, syscall.EFBIG)
	n := len(log.appended)
	require.NoError(t, fs.Fallocate(&Caller{}, a.Ino, FallocPunchHole|FallocKeepSize, 2, MaxFileSize-3))
	require.Len(t, log.appended, n+1)
	got := make([]byte, 4)
	_, err = fs.Read(&Caller{}, a.Ino, 0, got)
	require.NoError(t, err)
	require.Equal(t, "so\x00\x00", string(got))
	data, err := fs.Seek(a.Ino, 4096, SeekData)
	require.NoError(t, err)
	require.EqualValues(t, MaxFileSize-4096, data)
	in, err := fs.Attr(a.Ino)
	require.NoError(t, err)
	require.EqualValues(t, 2, in.Blocks)
	require.EqualValues(t, MaxFileSize, in.Size)
	require.ErrorIs(t, fs.Fallocate(&Caller{}, a.Ino, 0, 1, MaxFileSize), syscall.EFBIG)
	size := uint64(MaxFileSize + 1)
	_, err = fs.SetAttr(&Caller{}, a.Ino, SetAttr{Size: &size})
	require.ErrorIs(t, err, syscall.EFBIG)
}

// TestAllocateInAFullVolume checks that allocating blocks that a file already has needs no free
// space.
func TestAllocateInAFullVolume(t *testing.T) {
	fs, _ := newFS(t, 10*record.ChunkSize)
	a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	for i := range uint64(9) {
		_, err := fs.Write(&Caller{}, a.Ino, i*record.ChunkSize, make([]byte, record.ChunkSize), false)
		require.NoError(t, err)
	}
	for _, mode := range []uint32{FallocKeepSize, 0} {
		require.NoError(t, fs.Fallocate(&Caller{}, a.Ino, mode, 0, 10*record.ChunkSize))
		require.ErrorIs(t, fs.Fallocate(&Caller{}, a.Ino, mode, 0, 10*record.ChunkSize+1), syscall.ENOSPC)
	}
	in, err := fs.Attr(a.Ino)
	require.NoError(t, err)
	require.EqualValues(t, 10*record.ChunkSize, in.Size)
}

// fullDisk is a log that fails every space check for more than freeBytes.
type fullDisk struct {
	*recordingLog
	freeBytes int64
}

func (d *fullDisk) Room(n int64) error {
	if n > d.freeBytes {
		return syscall.ENOSPC
	}
	return nil
}

// TestAllocateOnAFullDisk checks that a plain allocation needs disk space only for blocks without
// data.
func TestAllocateOnAFullDisk(t *testing.T) {
	disk := &fullDisk{&recordingLog{}, 1 << 40}
	fs, err := Open(t.Context(), Config{Log: disk, State: disk, Epoch: 1, Incarnation: 1, Session: 7, NewSession: true, Size: 1 << 40,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	defer fs.Close()
	a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	const all, far = 4 * record.ChunkSize, 1 << 30
	for _, off := range []uint64{0, 1, 2, 3, far / record.ChunkSize} {
		_, err := fs.Write(&Caller{}, a.Ino, off*record.ChunkSize, make([]byte, record.ChunkSize), false)
		require.NoError(t, err)
	}
	for _, c := range []struct {
		freeBytes int64
		off, n    uint64
		mode      uint32
		want      error
	}{
		{0, 0, all, 0, nil},
		{0, 100, all - 200, FallocKeepSize, nil},
		{0, far, record.ChunkSize, 0, nil}, // data that follows a hole
		{0, far, record.ChunkSize + 1, 0, syscall.ENOSPC},
		{0, all - 1, 2, 0, syscall.ENOSPC},
		{record.BlockSize, all - 1, 2, 0, nil},
		{record.BlockSize, 0, all + record.BlockSize, FallocKeepSize, nil},
		{record.BlockSize, 0, all + record.BlockSize + 1, FallocKeepSize, syscall.ENOSPC},
		{record.BlockSize, far, record.ChunkSize + 1, 0, nil},
	} {
		disk.freeBytes = c.freeBytes
		err := fs.Fallocate(&Caller{}, a.Ino, c.mode, c.off, c.n)
		if c.want == nil {
			require.NoError(t, err, c)
		} else {
			require.ErrorIs(t, err, c.want, c)
		}
	}
}

// TestPunchPastTheEnd checks that a file's last, partial block is freed if the punched range covers
// all of the block up to EOF.
func TestPunchPastTheEnd(t *testing.T) {
	const whole = record.BlockSize
	for _, c := range []struct {
		size, off, n uint64
		left         uint64 // blocks that remain
	}{
		{whole + 904, 0, 2 * whole, 0},
		{whole + 904, whole, whole, 1},
		{whole + 904, whole, 904, 1}, // ends exactly at EOF
		{whole + 904, whole, 1000, 1},
		{whole + 904, 0, 100 * whole, 0},
		{whole + 904, whole, 903, 2},
		{whole + 904, whole + 1, whole, 2},
		{whole + 904, whole + 904, whole, 2}, // starts at EOF
		{record.ChunkSize - 10, 0, record.ChunkSize + 5, 0},
		{record.ChunkSize + 10, record.ChunkSize, whole, record.ChunkBlocks},
	} {
		for _, mode := range []uint32{FallocPunchHole | FallocKeepSize, FallocZeroRange | FallocKeepSize, FallocZeroRange} {
			fs, _ := newFS(t, 1<<30)
			a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
			require.NoError(t, err)
			for off := uint64(0); off < c.size; off += record.ChunkSize {
				n := min(c.size-off, record.ChunkSize)
				_, err = fs.Write(&Caller{}, a.Ino, off, bytes.Repeat([]byte{7}, int(n)), false)
				require.NoError(t, err)
			}
			require.NoError(t, fs.Fallocate(&Caller{}, a.Ino, mode, c.off, c.n))
			in, err := fs.Attr(a.Ino)
			require.NoError(t, err)
			reserved := fs.reservations[a.Ino].unwritten // zeroing keeps the space of the blocks that it frees
			require.True(t, reserved == 0 || mode&FallocZeroRange != 0)
			require.Equal(t, c.left, in.Blocks-reserved, "%+v, mode %#x", c, mode)
			require.Equal(t, in.Blocks*whole, fs.Statfs().Used)
			if mode&FallocKeepSize != 0 {
				require.Equal(t, c.size, in.Size)
			}
		}
	}
}
