package store

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
)

// TestSampleDuringADeletionIsNotKept plants a sample that was taken after Pebble had reported the
// deletion of a table, but still counted it.
func TestSampleDuringADeletionIsNotKept(t *testing.T) {
	s, err := Open(Config{FS: disk.OS, Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	const deleted = 1 << 30
	s.MetadataBytes()
	s.db.sampler.last.Table.Local.ObsoleteSize = deleted
	require.Less(t, s.MetadataBytes(), int64(deleted))
}
