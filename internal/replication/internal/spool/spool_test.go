package spool

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
)

const messageBytes = 8 << 10

func body(r Range) []byte { return bytes.Repeat([]byte{byte(r.Last)}, messageBytes) }

// filled returns a spool with entries 1 to 100, ten in each message and two messages in a segment.
func filled(t *testing.T) (*Spool, *faultfs.FS) {
	fs := faultfs.New(rand.New(rand.NewPCG(1, 1)))
	require.NoError(t, disk.SyncDir(fs, "/"))
	s := New(fs, "spool", 2*messageBytes)
	for after := uint64(0); after < 100; after += 10 {
		require.NoError(t, s.Append(Range{after, after + 10}, body(Range{after, after + 10})))
	}
	return s, fs
}

func requireRange(t *testing.T, s *Spool, want Range) {
	t.Helper()
	got, _ := s.Range()
	require.Equal(t, want, got)
}

func TestReadFindsEveryEntry(t *testing.T) {
	s, fs := filled(t)
	for after := range uint64(100) {
		r, got, err := s.Read(after, nil)
		require.NoError(t, err)
		require.Equal(t, Range{after / 10 * 10, after/10*10 + 10}, r)
		require.Equal(t, body(r), got)
	}
	_, got, err := s.Read(100, nil)
	require.NoError(t, err)
	require.Nil(t, got)

	names, err := fs.List("/")
	require.NoError(t, err)
	require.Empty(t, names, "a crash must leave no file behind")
}

func TestSpaceIsFreed(t *testing.T) {
	s, fs := filled(t)
	s.DropThrough(39)
	requireRange(t, s, Range{20, 100})
	s.Shrink(5 * messageBytes)
	requireRange(t, s, Range{60, 100})
	require.Equal(t, s.Bytes(), fs.Used())

	require.NoError(t, s.Append(Range{200, 210}, body(Range{})))
	requireRange(t, s, Range{200, 210})
	s.Clear()
	require.Zero(t, fs.Used())
}

func TestAFullDiskEmptiesTheSpool(t *testing.T) {
	s, fs := filled(t)
	fs.Limit(fs.Used())
	require.True(t, disk.IsNoSpace(s.Append(Range{100, 110}, body(Range{}))))
	requireRange(t, s, Range{})
	require.Zero(t, fs.Used())
}

func TestCorruptionIsDetected(t *testing.T) {
	s, _ := filled(t)
	_, err := s.segments[1].file.WriteAt([]byte{0xff}, 5)
	require.NoError(t, err)
	_, _, err = s.Read(20, nil)
	require.ErrorIs(t, err, ErrCorrupt)
}
