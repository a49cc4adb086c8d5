package e2e

import (
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestSidecarKilledDuringWorkloads kills sidecars while several workloads run: a listing of 5,000
// entries, I/O through descriptors of deleted or renamed files, large writes, syncs, memory maps,
// and an overlayfs on the volume. Each workload verifies its own results.
func TestSidecarKilledDuringWorkloads(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startOne(t)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	var all []*child
	for _, role := range []string{"getdents", "handles", "big-writes", "syncs", "maps", "overlay"} {
		dir := filepath.Join(i.mount("db-0"), role)
		i.program("", nil, "mkdir", dir).run(time.Minute)
		all = append(all, i.worker("", role, dir, "1").start())
	}
	kills, r := 0, rand.New(rand.NewPCG(seed, 0))
	for pid := i.served("db-0", 0); running(all); kills++ {
		// Let the workloads run between kills. The interval grows so that they also finish on a
		// busy machine.
		time.Sleep(time.Duration(r.IntN(100)+kills/2) * time.Millisecond)
		before := len(servedAgain.FindAllString(i.out.String(), -1))
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		restarts := i.restarts(before + 1)
		pid = restarts[len(restarts)-1].pid
		require.Less(t, kills, 500, "a worker did not finish")
	}
	t.Logf("%d kills", kills)
	require.Greater(t, kills, 10)
	require.Eventually(t, func() bool { return i.pod("db-0").Volumes[0].Used < 1<<16 }, time.Minute, 20*time.Millisecond,
		"the space of deleted files was not freed")
}

// running reports whether any of the processes is still running. It fails the test if a process has
// exited with an error.
func running(all []*child) bool {
	running := false
	for _, c := range all {
		select {
		case <-c.done:
			c.ok(time.Minute)
		default:
			running = true
		}
	}
	return running
}
