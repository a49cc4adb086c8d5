package cachefs

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// TestMappedFilesAreFlushedPeriodically checks that Mapped returns a range only for files that were
// written through a mapping, starting at the lowest written page, and at most once per MappedFor.
func TestMappedFilesAreFlushedPeriodically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, _ := newFS(t, 1<<30)
		a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
		require.NoError(t, err)
		write := func(stored bool, off uint64) {
			_, err := fs.Write(&Caller{Stored: stored}, a.Ino, off, make([]byte, 5000), false)
			require.NoError(t, err)
		}
		asked := func(from, to uint64) {
			t.Helper()
			gotFrom, gotTo := fs.Mapped(a.Ino)
			require.Equal(t, [2]uint64{from, to}, [2]uint64{gotFrom, gotTo})
			a, err := fs.Attr(a.Ino)
			require.NoError(t, err)
			require.Equal(t, to > 0, a.Mapped)
		}
		write(false, 0)
		asked(0, 0)
		write(true, 9*record.BlockSize)
		write(true, 3*record.BlockSize)
		write(true, 5*record.BlockSize)
		asked(3*record.BlockSize, 7*record.BlockSize)
		from, to := fs.Mapped(a.Ino)
		require.Equal(t, from, to)
		time.Sleep(MappedFor) // advances the fake clock of synctest
		asked(3*record.BlockSize, 7*record.BlockSize)
	})
}
