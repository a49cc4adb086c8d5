package e2e

import (
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

// TestWarm prefetches a directory of a volume that is larger than its evictAbove, and then reads the
// directory without the bucket.
func TestWarm(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	var denied atomic.Bool
	objects := faulty.New()
	bucket := bucketOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if denied.Load() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		objects.ServeHTTP(w, r)
	}))
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{evictAbove: 16Mi}"), bucket)
	const read = "for f in dir/a dir/sub/b; do dd if=$f bs=1M iflag=direct status=none; done | cksum"
	sum := i.inVolume("mkdir -p dir/sub; for f in dir/a dir/sub/b; do head -c 4M /dev/urandom | tee $f; done | cksum")
	i.inVolume("head -c 10M /dev/urandom >other; head -c 40M /dev/urandom >big; sync big")
	i.waitForArenaSize(17)
	require.Regexp(t, `data-db-0: 1\d\.\d MiB local, 4\d\.\d MiB cold; no reads`, i.commandOutput("status"))

	require.Contains(t, i.commandOutput("warm", "data-db-0"), "has 58.0 MiB, but evictAbove (16.0 MiB) keeps at most 14.0 MiB")
	require.Contains(t, i.commandOutput("warm", "data-db-0", "dir/c"), `/dir has no entry "c"`)
	require.Contains(t, i.commandOutput("warm", "data-db-1"), "volumes in use: data-db-0")
	require.Contains(t, i.commandOutput("warm", "data-db-0", "dir"), "8.0 MiB on disk; downloaded 8.0 MiB")
	require.Contains(t, i.commandOutput("warm", "data-db-0", "dir"), "nothing was cold")

	denied.Store(true)
	require.Equal(t, sum, i.inVolume(read))
	require.Contains(t, i.commandOutput("status"), "hit rate 100% of")
	require.Contains(t, string(i.statusJSON()), `"hitRate": 1,`)
	require.Contains(t, i.commandOutput("warm", "data-db-0", "other"), "check the bucket and its credentials")
	denied.Store(false)
	i.stop()
}
