package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/cgroup"
)

// testCgroup is a cgroup, v1 or v2, that exists until its test ends.
type testCgroup struct {
	t   *testing.T
	dir string
}

// newCgroup creates a cgroup for a controller, which is given by its cgroup v1 name.
func newCgroup(t *testing.T, controller string) *testCgroup {
	t.Helper()
	dir, err := cgroup.Create(controller, "remora-e2e-"+rand.Text())
	if err != nil {
		t.Skipf("cannot create a %s cgroup: %v", controller, err)
	}
	g := &testCgroup{t: t, dir: dir}
	t.Cleanup(func() {
		require.Eventually(t, func() bool {
			// A test may stop its processes in a later cleanup.
			pids, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
			for pid := range strings.FieldsSeq(string(pids)) {
				_ = cgroup.Release(controller, pid) // the process may have exited
			}
			err := syscall.Rmdir(dir) // fails while exiting processes are still in the cgroup
			return err == nil || errors.Is(err, syscall.ENOENT)
		}, time.Minute, 20*time.Millisecond)
	})
	return g
}

// byCgroupVersion returns the argument that applies to this machine.
func byCgroupVersion(v1, v2 string) string {
	if cgroup.V2() {
		return v2
	}
	return v1
}

func (g *testCgroup) read(name string) string {
	g.t.Helper()
	b, err := os.ReadFile(filepath.Join(g.dir, name))
	require.NoError(g.t, err)
	return strings.TrimSpace(string(b))
}

func (g *testCgroup) write(name string, value any) error {
	return os.WriteFile(filepath.Join(g.dir, name), fmt.Append(nil, value), 0)
}

// limit sets the memory limit to n bytes. If the kernel cannot reclaim enough memory, limit returns
// false on cgroup v1, and causes an OOM kill on v2.
func (g *testCgroup) limit(n int) bool {
	if cgroup.V2() {
		_ = g.write("memory.swap.max", 0) // the file is missing if the kernel cannot swap
	}
	return g.write(byCgroupVersion("memory.limit_in_bytes", "memory.max"), n) == nil
}

// used returns the cgroup's memory usage in bytes.
func (g *testCgroup) used() int {
	g.t.Helper()
	return number(g.t, g.read(byCgroupVersion("memory.usage_in_bytes", "memory.current")), "")
}

// limitHits returns how often the cgroup has reached its memory limit.
func (g *testCgroup) limitHits() int {
	g.t.Helper()
	if cgroup.V2() {
		return number(g.t, g.read("memory.events"), "max ")
	}
	return number(g.t, g.read("memory.failcnt"), "")
}

// kills returns the number of OOM kills in the cgroup.
func (g *testCgroup) kills() int {
	g.t.Helper()
	return number(g.t, g.read(byCgroupVersion("memory.oom_control", "memory.events")), "oom_kill ")
}
