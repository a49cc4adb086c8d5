package e2e

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/membudget"
)

var (
	busyVolumes = flag.Int("busy-volumes", 16, "number of volumes in TestBusyVolumes")
	keeperLimit = flag.Int("keeper-mib", 256, "memory limit of each keeper in TestBusyVolumes")
)

// TestBusyVolumes loads many replicated volumes of one pod at once. The sidecar and each keeper run in a
// cgroup with a memory limit, and none may be killed.
func TestBusyVolumes(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	var names, settings, mounts []string
	for n := range *busyVolumes {
		name := fmt.Sprint("v", n)
		names, mounts = append(names, name), append(mounts, fmt.Sprintf("{name: %s, mountPath: /%[1]s}", name))
		settings = append(settings, fmt.Sprintf("%s.remora.dev/size: 1Gi, %[1]s.remora.dev/class: replicated", name))
	}
	i := start(t, filepath.Join(tempDir(t), "dev"), fmt.Sprintf(`{apiVersion: v1, kind: Pod,
metadata: {name: app, annotations: {remora.dev/volumes: %q, %s}}, spec: {containers: [{name: app, image: app, volumeMounts: [%s]}]}}`,
		strings.Join(names, ","), strings.Join(settings, ", "), strings.Join(mounts, ", ")))
	var groups []*testCgroup
	for _, process := range []string{"app", "keeper-node-1", "keeper-node-2"} {
		limit := *keeperLimit << 20
		if process == "app" {
			limit = int(membudget.Sidecar{Volumes: *busyVolumes}.Default())
		}
		binary, g := limitedBinary(t, limit)
		i.upgrade("--binary", binary, process).run(10 * time.Minute)
		groups = append(groups, g)
	}
	for n, name := range names {
		names[n] = filepath.Join(i.dir, "pods", "app", name)
	}
	peaks := make([]int, len(groups))
	load := i.worker("", "busy", names...).start()
	for end := time.Now().Add(30 * time.Minute); time.Now().Before(end); {
		for n, g := range groups {
			peaks[n] = max(peaks[n], number(t, g.read("memory.stat"), byCgroupVersion("total_rss ", "anon "))>>20)
			require.Zero(t, g.kills(), "OOM kills in process %d", n)
		}
		select {
		case <-load.done:
			end = time.Now()
		case <-time.After(50 * time.Millisecond):
		}
	}
	load.ok(time.Second)
	t.Logf("anonymous memory of each process: %v MiB", peaks)
	require.NotContains(t, peaks, 0, "a process ran outside its cgroup")
}
