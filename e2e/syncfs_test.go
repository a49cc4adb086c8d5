package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestSyncfsWaitsForAQuorum stops every other process of a volume, and then writes and calls syncfs.
func TestSyncfsWaitsForAQuorum(t *testing.T) {
	t.Parallel()
	inMode := func(settings string) func(*testing.T) *instance {
		return func(t *testing.T) *instance {
			longtest.Skip(t)
			needRoot(t)
			manifest := strings.Replace(replicated(1), "size: 1Gi", "size: 1Gi\n        "+settings, 1)
			return start(t, filepath.Join(tempDir(t), "dev"), manifest)
		}
	}
	for name, start := range map[string]func(*testing.T) *instance{
		"local":  startThreeReplicas,
		"ext4":   inMode("data.remora.dev/mode: block"),
		"xfs":    inMode("data.remora.dev/mode: block\n        data.remora.dev/fs: xfs"),
		"remote": func(t *testing.T) *instance { longtest.Skip(t); return startRemote(t, "filesystem") },
		"shared": func(t *testing.T) *instance { longtest.Skip(t); return startShared(t) },
	} {
		t.Run(name, func(t *testing.T) {
			i := start(t)
			if name != "remote" {
				i.inSync("db-0")
			}
			others := i.status().Pods
			signalOthers := func(s syscall.Signal) {
				for _, p := range others {
					if p.Name != "db-0" {
						i.signal(p, s)
					}
				}
			}
			defer signalOthers(syscall.SIGCONT)
			c := i.worker("", "syncfs", i.mount("db-0")).dialog()
			c.expect("streaming")
			signalOthers(syscall.SIGSTOP)
			c.send("go on")
			c.expect("waiting")
			signalOthers(syscall.SIGCONT)
			require.NoError(t, c.wait(time.Minute))
		})
	}
}
