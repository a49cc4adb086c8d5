package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestSyncRangeWritesOnlyItsRange(t *testing.T) {
	const far = 64 << 20
	dir, err := os.MkdirTemp("/var/tmp", "syncrange") // the default directory may be in memory
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	f, err := OS.OpenReadWrite(filepath.Join(dir, "file"), Category)
	require.NoError(t, err)
	defer f.Close()
	dirty := func(off int64) bool {
		var stat unix.Cachestat_t
		require.NoError(t, unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Off: uint64(off), Len: 4096}, &stat, 0))
		return stat.Dirty > 0
	}
	// Another process may sync the file system at any time.
	for try := 0; ; try++ {
		for _, off := range []int64{0, far} {
			_, err = f.WriteAt(make([]byte, 4096), off)
			require.NoError(t, err)
		}
		require.NoError(t, SyncRange(f, far, 1<<20))
		if unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &unix.Cachestat_t{}, 0) != nil {
			return // cachestat needs Linux 6.5, and a file system of its own
		}
		require.False(t, dirty(far))
		if dirty(0) {
			return
		}
		require.Less(t, try, 10, "the pages outside the range were written too")
	}
}
