package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// remoteSettings are the settings of a class whose pods have remote mounts in dev mode.
const remoteSettings = "locality: preferred, nodeSelector: {pool: storage}"

// startRemote starts the pod db-0 of the example for a diskless pool, which has a remote mount in dev mode.
func startRemote(t *testing.T, mode string) *instance {
	t.Helper()
	needRoot(t)
	example, err := os.ReadFile("../examples/diskless-pool.yaml")
	require.NoError(t, err)
	manifest := strings.NewReplacer("worker", "db", "size: 20Gi", "size: 4Gi\n        data.remora.dev/mode: "+mode).Replace(string(example))
	i := start(t, filepath.Join(tempDir(t), "dev"), manifest)
	require.Contains(t, i.out.String(), "serving a remote mount")
	return i
}

// TestConformanceSoleClient runs the checks of e2e/conformance on the remote mount of an ordinary volume.
func TestConformanceSoleClient(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	t.Log(lastLine(conformanceWorker(startRemote(t, "filesystem")).run(10 * time.Minute)))
}

func TestRemoteMountSurvivesItsSidecar(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, mode := range []string{"filesystem", "block"} {
		t.Run(mode, func(t *testing.T) {
			i := startRemote(t, mode)
			inMount := func(script string) *child {
				return i.program("", nil, "sh", "-ec", `cd "$0"; `+script, i.mount("db-0"))
			}
			holder := inMount("seq 100000 >deleted; exec 3<deleted; rm deleted; echo open; read go; tail -n 1 <&3; seq 5 >kept; sync kept").dialog()
			holder.expect("open")
			i.killSidecar("db-0")
			inMount("sync .; sleep 3").run(time.Minute) // the owner asks about the deleted file
			holder.send("")
			holder.expect("100000")
			holder.ok(time.Minute)
			i.stop()
			i.startAgain()
			require.Equal(t, fmt.Sprintln(5), inMount("tail -n 1 kept").run(time.Minute))
		})
	}
}
