package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
)

// cgroup is a memory cgroup (v1) that the test created.
type cgroup struct {
	t   *testing.T
	dir string
}

func newCgroup(t *testing.T) *cgroup {
	t.Helper()
	const root = "/sys/fs/cgroup/memory"
	if _, err := os.Stat(root + "/cgroup.procs"); err != nil {
		dir := tempDir(t)
		if err := unix.Mount("cgroup", dir, "cgroup", 0, "memory"); err != nil {
			t.Skipf("needs the memory controller of cgroup v1: %v", err)
		}
		t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, 0)) })
		return makeCgroup(t, dir)
	}
	return makeCgroup(t, root)
}

func makeCgroup(t *testing.T, root string) *cgroup {
	t.Helper()
	g := &cgroup{t: t, dir: filepath.Join(root, fmt.Sprintf("remora-e2e-%d", os.Getpid()))}
	if err := os.Mkdir(g.dir, 0o755); err != nil {
		t.Skipf("needs to make a cgroup: %v", err)
	}
	t.Cleanup(func() {
		require.Eventually(t, func() bool {
			err := unix.Rmdir(g.dir) // fails while exiting processes are still in the cgroup
			return err == nil || errors.Is(err, syscall.ENOENT)
		}, time.Minute, 20*time.Millisecond)
	})
	return g
}

func (g *cgroup) read(name string) string {
	g.t.Helper()
	b, err := os.ReadFile(filepath.Join(g.dir, name))
	require.NoError(g.t, err)
	return strings.TrimSpace(string(b))
}

// limit sets the memory limit to n bytes. It returns false if the kernel cannot reclaim enough
// memory.
func (g *cgroup) limit(n int) bool {
	err := os.WriteFile(filepath.Join(g.dir, "memory.limit_in_bytes"), []byte(strconv.Itoa(n)), 0)
	return err == nil
}

// kills returns the number of OOM kills in the cgroup.
func (g *cgroup) kills() int {
	g.t.Helper()
	return number(g.t, g.read("memory.oom_control")+"\n", "oom_kill ")
}

// TestOutOfMemory repeatedly gets the sidecar OOM-killed by lowering its cgroup's memory limit,
// under the load of TestStorm. No application may get an error, and no acknowledged write may be
// lost.
func TestOutOfMemory(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const much = 1 << 30
	kills := max(3, *stormKills/10)
	i := startOne(t)
	g := newCgroup(t)
	require.True(t, g.limit(much))
	i.upgrade("--binary", wrapped(t, "[ $2 = --help ] || echo $$ >"+g.dir+"/cgroup.procs", "")).run(time.Minute)
	s := startStorm(t, i)
	first := len(servedAgain.FindAllString(i.out.String(), -1))
	for n := range kills {
		time.Sleep(200 * time.Millisecond) // let the load run between kills
		g.squeeze(n + 1)
		require.True(t, g.limit(much))
		i.restarts(first + n + 1)
		s.requireWorkersRunning()
	}
	restarts := i.restarts(1)
	s.finish()
	t.Logf("%d kills by the kernel, %s", kills, s.pauses(restarts))
}

// squeeze keeps lowering the memory limit until the cgroup has had n OOM kills in total.
func (g *cgroup) squeeze(n int) {
	g.t.Helper()
	for deadline := time.Now().Add(startLimit); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if g.kills() >= n {
			return
		}
		used, err := strconv.Atoi(g.read("memory.usage_in_bytes"))
		require.NoError(g.t, err)
		g.limit(used - 1<<20) // the kernel first reclaims what it can
	}
	require.FailNow(g.t, "lowering the memory limit caused no OOM kill", g.read("memory.stat"))
}
