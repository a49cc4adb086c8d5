package node_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestUsageMetricsMatchDf checks that the sidecar's usage metrics match statfs, in filesystem and
// block mode.
func TestUsageMetricsMatchDf(t *testing.T) {
	longtest.Skip(t)
	for _, mode := range []string{"filesystem", "block"} {
		t.Run(mode, func(t *testing.T) {
			r := newRig(t, nil)
			r.status = freePort(t)
			p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
			if mode == "block" {
				p = r.blockPod("node")
			}
			target := r.target(p, "data")
			r.publishAll(p)
			r.sidecar(p)
			if r.serves(p, 1); mode == "block" {
				r.diskAt(target)
			}
			require.NoError(t, os.WriteFile(filepath.Join(target, "file"), make([]byte, 3<<20), 0o600))
			r.program(filepath.Join(target, "synced")).finish()

			r.eventually("the metrics match statfs", func() bool {
				var st unix.Statfs_t
				require.NoError(t, unix.Statfs(target, &st))
				res, err := http.Get("http://" + r.status + "/metrics")
				require.NoError(t, err)
				defer res.Body.Close()
				text, err := io.ReadAll(res.Body)
				require.NoError(t, err)
				has := func(name string, n uint64) bool {
					return strings.Contains(string(text), fmt.Sprintf("filesystem_%s{volume=\"data-db-0\"} %g\n", name, float64(n)))
				}
				return has("used_bytes", (st.Blocks-st.Bfree)*uint64(st.Bsize)) &&
					has("inodes", st.Files) && has("used_inodes", st.Files-st.Ffree)
			})
		})
	}
}
