package diskdir

import (
	"crypto/rand"
	mrand "math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
)

func openForFormat(t *testing.T, fs disk.FS) *Dir {
	d, err := Open(fs, "disk-0", "tenant", 1<<20, rand.Reader)
	require.NoError(t, err)
	return d
}

// copyFormats returns the versions of both copies of a directory's superblock.
func copyFormats(t *testing.T, d *Dir) [2]Format {
	b := make([]byte, 2*copySize)
	_, err := d.block.file.ReadAt(b, 0)
	require.NoError(t, err)
	return [2]Format{formatOf(b), formatOf(b[copySize:])}
}

// TestFormatChangesBothCopies matters because a release falls back to the copy that it can read.
func TestFormatChangesBothCopies(t *testing.T) {
	fs := faultfs.New(mrand.New(mrand.NewPCG(1, 1)))
	d := openForFormat(t, fs)
	require.Equal(t, [2]Format{1, 1}, copyFormats(t, d))
	d.block.format = FormatSealFile
	require.NoError(t, d.block.save(d.super)) // as after a crash between the two writes
	require.NoError(t, d.Close())

	d = openForFormat(t, fs)
	defer d.Close()
	require.Equal(t, FormatSealFile, d.Format())
	require.NoError(t, d.SetFormat(FormatSealFile))
	require.Equal(t, [2]Format{2, 2}, copyFormats(t, d))
	require.NoError(t, d.SetFormat(FormatSealsInMetadata))
	require.Equal(t, [2]Format{1, 1}, copyFormats(t, d))
}

// TestTornFormatChange tears the first write of a format change in the middle of the header.
func TestTornFormatChange(t *testing.T) {
	for from, to := range map[Format]Format{1: 2, 2: 1} {
		fs := faultfs.New(mrand.New(mrand.NewPCG(1, 1)))
		d := openForFormat(t, fs)
		require.NoError(t, d.SetFormat(from))
		next := d.block.generation + 1
		page, err := encodeSuper(diskMagic, to, next, d.super)
		require.NoError(t, err)
		_, err = d.block.file.WriteAt(page[:superHeader/2], int64(next%2)*copySize)
		require.NoError(t, err)
		require.NoError(t, d.Close())

		d = openForFormat(t, fs)
		require.Equal(t, from, d.Format())
		require.Equal(t, [2]Format{from, from}, copyFormats(t, d), "the torn copy is repaired")
		require.NoError(t, d.Close())
	}
}

func TestNeededFormat(t *testing.T) {
	fs := faultfs.New(mrand.New(mrand.NewPCG(1, 1)))
	d := openForFormat(t, fs)
	defer d.Close()
	requireNeeded := func(want Format) {
		t.Helper()
		got, err := d.NeededFormat()
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	requireNeeded(FormatSealsInMetadata)
	r, err := d.CreateReplica(ReplicaInfo{Replica: 1, Group: 1})
	require.NoError(t, err)
	require.NoError(t, r.Close())
	requireNeeded(FormatSealsInMetadata)
	require.NoError(t, disk.ReplaceFile(fs, filepath.Join(r.Path(), store.SealFileName), nil))
	requireNeeded(FormatSealFile)
	require.NoError(t, d.Retire(1))
	requireNeeded(FormatSealsInMetadata)
}
