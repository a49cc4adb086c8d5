//go:build catchup

package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	awayFor      = flag.Duration("away-for", time.Minute, "how long a follower is paused during writes of 20 MiB/s")
	contentMiB   = flag.Int("content", 1024, "MiB of data to write before a follower is paused or rebuilt")
	contentFiles = flag.Int("content-files", 1000,
		"number of 8 KiB files to write before a follower is paused or rebuilt")
)

// populate writes the content and the small files that the flags ask for.
func (i *instance) populate() {
	root := i.mount("db-0")
	i.program("", nil, "dd", "if=/dev/zero", "of="+root+"/content", "bs=1M", fmt.Sprint("count=", *contentMiB)).run(time.Hour)
	small := make([]byte, 8<<10)
	for n := range *contentFiles {
		dir := filepath.Join(root, fmt.Sprint("d", n/1000))
		if n%1000 == 0 {
			require.NoError(i.t, os.Mkdir(dir, 0o755))
		}
		require.NoError(i.t, os.WriteFile(filepath.Join(dir, fmt.Sprint(n)), small, 0o644))
	}
	i.program("", nil, "sync", "-f", root).run(time.Hour)
}

func TestCatchUpCostsWhatWasMissed(t *testing.T) {
	const rate = 20 << 20
	i := startLarge(t, "replicated")
	i.populate()
	i.timeUntilInSync()
	pid, writer := i.followerPID(), i.startWriter(workload{block: 64 << 10, syncEvery: 16, rate: rate, pick: rand.Int64N})
	time.Sleep(3 * time.Second)
	before := processIO(t, pid, "rchar")
	writer.reset()
	thaw := freezeProcess(t, pid)
	time.Sleep(*awayFor)
	thaw()
	time.Sleep(time.Second) // until it knows that it is behind
	took := time.Second + i.timeUntilInSync()
	read, missed := processIO(t, pid, "rchar")-before, writer.result().bytes
	writer.stop()
	t.Logf("FIGURE in sync after %v; read and received %d MiB for %d MiB written", took, read>>20, missed>>20)
	i.verify()
	require.Zero(t, i.stateTransfers())
	require.Less(t, float64(read), 1.5*float64(missed))
}

func TestCatchUpRebuild(t *testing.T) {
	i := startLarge(t, "default")
	i.populate()
	grow := func() time.Duration {
		before := i.stateTransfers()
		i.dev("replicas", "data-db-0", "3").run(time.Minute)
		took := i.timeUntilInSync()
		require.Equal(t, 2, i.stateTransfers()-before, "one state transfer for each new replica")
		return took
	}
	idle := grow()
	i.dev("replicas", "data-db-0", "1").run(time.Minute)
	i.voters("db-0", 1)
	writer := i.startWriter(flatOut["sequential"])
	busy := grow()
	t.Logf("FIGURE from 1 to 3 replicas: %v idle, %v beside %v", idle, busy, writer.result())
	writer.stop()
	i.verify()
	require.Less(t, busy, 3*idle)
}
