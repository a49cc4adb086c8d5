package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestUnlinkedFile checks that an open, unlinked file survives a sidecar crash, and that its space
// is freed when it is closed.
func TestUnlinkedFile(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	c := i.worker("", "unlinked", filepath.Join(i.mount("db-0"), "file")).dialog()
	c.expect("unlinked")
	i.killSidecar("db-0")
	c.send("go on")
	c.expect("used")
	require.Greater(t, i.pod("db-0").Volumes[0].Used, uint64(9<<20))
	i.killSidecar("db-0")
	c.send("go on")
	c.ok(time.Minute)
	require.Eventually(t, func() bool { return i.pod("db-0").Volumes[0].Used < 1<<20 }, time.Minute, 20*time.Millisecond,
		"the space of an unlinked file was not freed")
}

// TestUnlinkedFileAfterRemount checks that a file that was open and unlinked when its mount ended
// is deleted on the next mount.
func TestUnlinkedFileAfterRemount(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	c := i.worker("", "unlinked", filepath.Join(i.mount("db-0"), "file")).dialog()
	c.expect("unlinked")
	require.True(t, i.end(syscall.SIGKILL))
	c.kill()
	i.startAgain()
	require.Eventually(t, func() bool { return i.pod("db-0").Volumes[0].Used < 1<<20 }, time.Minute, 20*time.Millisecond,
		"the space of an unlinked file was not freed")
	require.Equal(t, "another file", i.program("", nil, "cat", filepath.Join(i.mount("db-0"), "file")).run(time.Minute))
}

// TestListing lists a directory while the directory changes and the sidecar is killed.
func TestListing(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	c := i.worker("", "list", filepath.Join(i.mount("db-0"), "dir")).dialog()
	for _, step := range []string{"begun", "half"} {
		c.expect(step)
		i.killSidecar("db-0")
		c.send("go on")
	}
	c.ok(time.Minute)
}

// TestMemoryMap checks that writes to a shared memory map, before and after a sidecar crash, reach
// the file.
func TestMemoryMap(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	file := filepath.Join(i.mount("db-0"), "file")
	c := i.worker("", "map", file).dialog()
	c.expect("dirty")
	i.killSidecar("db-0")
	c.send("go on")
	c.expect("synced")
	sum := func() string { return strings.Fields(i.program("", nil, "sha256sum", file).run(time.Minute))[0] }
	want := sum()
	c.send("go on")
	require.Contains(t, c.ok(time.Minute), want) // the worker prints the checksum of its memory map
	i.stop()
	i.startAgain()
	require.Equal(t, want, sum())
}

// TestAppend checks that records that several processes append without locking are intact, complete
// and in order.
func TestAppend(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const processes, records = 4, 4000
	i := startOne(t)
	file := filepath.Join(i.mount("db-0"), "log")
	var all []*child
	for p := range processes {
		all = append(all, i.worker("", "append", file, strconv.Itoa(p), strconv.Itoa(records)).start())
	}
	for range 3 {
		i.killSidecar("db-0")
		time.Sleep(100 * time.Millisecond) // let the workers run between kills
	}
	for _, c := range all {
		c.ok(2 * time.Minute)
	}
	var next [processes]int
	for n, line := range lines(i.program("", nil, "cat", file).run(time.Minute)) {
		var p, record int
		_, err := fmt.Sscanf(line, "%d %d ", &p, &record)
		require.NoError(t, err, "line %d: %q", n, line)
		require.Equal(t, appended(p, next[p]), line+"\n", "line %d", n)
		next[p]++
	}
	require.Equal(t, [processes]int{records, records, records, records}, next)
}

// TestLocks checks that flock and fcntl locks survive a sidecar crash, because the kernel manages
// them.
func TestLocks(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	file, released := filepath.Join(i.mount("db-0"), "lock"), filepath.Join(tempDir(t), "released")
	holder := i.worker("", "flock", "hold", file).dialog()
	holder.expect("locked")
	waiter := i.worker("", "flock", "wait", file, released).start()
	require.Equal(t, "busy busy\n", i.worker("", "flock", "try", file).run(time.Minute))
	i.killSidecar("db-0")
	require.Equal(t, "busy busy\n", i.worker("", "flock", "try", file).run(time.Minute))
	// The waiter checks that this file exists once it has acquired the lock.
	require.NoError(t, os.WriteFile(released, nil, 0o644))
	holder.send("release")
	holder.ok(time.Minute)
	waiter.ok(time.Minute)
	require.Equal(t, "free free\n", i.worker("", "flock", "try", file).run(time.Minute))
}
