package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

var manyLinks = flag.Bool("many-links", false,
	"also create 65,000 hard links to one file in TestConformance (set by make posix)")

// TestConformance runs the checks of e2e/conformance on a volume.
func TestConformance(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	t.Log(lastLine(conformanceWorker(i, fmt.Sprintf("-slow=%v", *manyLinks)).run(5 * time.Minute)))
	i = start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "4Mi"))
	t.Log("full:", lastLine(conformanceWorker(i, "-small").run(5*time.Minute)))
}

// TestConformanceDeath runs the conformance checks while sidecars are killed. No FUSE request may
// be lost or executed twice.
func TestConformanceDeath(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startOne(t)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	c := conformanceWorker(i).start()
	kills, r := 0, rand.New(rand.NewPCG(seed, 0))
	for pid := i.served("db-0", 0); running([]*child{c}); kills++ {
		time.Sleep(time.Duration(r.IntN(200)) * time.Millisecond) // let the checks run between kills
		before := len(servedAgain.FindAllString(i.out.String(), -1))
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		restarts := i.restarts(before + 1)
		pid = restarts[len(restarts)-1].pid
		require.Less(t, kills, 500, "the conformance checks did not finish")
	}
	t.Logf("%d kills; %s", kills, lastLine(c.out.String()))
	require.Greater(t, kills, 2)
}

// conformanceWorker prepares a worker that runs the conformance checks in a new directory of the
// volume.
func conformanceWorker(i *instance, flags ...string) *child {
	dir := filepath.Join(i.mount("db-0"), "conformance")
	i.program("", nil, "mkdir", "-m", "0755", dir).run(time.Minute)
	return i.worker("", "conformance", append([]string{dir}, flags...)...)
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
