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

	"github.com/remora-storage/remora/e2e/supervisor"
	"github.com/remora-storage/remora/internal/longtest"
)

// upgrade prepares a `remora dev upgrade` command.
func (i *instance) upgrade(args ...string) *child {
	return i.program("", nil, programs.Remora, append([]string{"dev", "upgrade", "--dir", i.dir}, args...)...)
}

// wrapped writes a shell wrapper that runs script and then executes remora with args appended. It
// returns the wrapper's path.
func wrapped(t *testing.T, script, args string) string {
	t.Helper()
	path := filepath.Join(tempDir(t), "remora")
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\n%s\nexec %s \"$@\" %s\n", script, programs.Remora, args), 0o755))
	return path
}

// TestUpgrade replaces the sidecar binary while applications do I/O and hold unlinked files open.
// The applications must see no error.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	mount := i.mount("db-0")
	stop := filepath.Join(tempDir(t), "stop")
	i.program("", nil, "mkdir", mount+"/r").run(time.Minute)
	unlinked := i.worker("", "unlinked", mount+"/file").dialog()
	unlinked.expect("unlinked")
	random := i.worker("", "random", mount+"/r", stop, "1").start()
	before := i.served("db-0", 0)

	marker := filepath.Join(tempDir(t), "marker")
	output := i.upgrade("--binary", wrapped(t, "[ $1 = version ] || [ $2 = --help ] || echo started >>"+marker, "")).run(time.Minute)
	require.Regexp(t, `^pod db-0 upgraded: I/O paused for \d`, output)
	t.Log(strings.TrimSpace(output))
	unlinked.send("go on")
	unlinked.expect("used")
	pid := i.served("db-0", before)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	i.served("db-0", pid)
	b, err := os.ReadFile(marker)
	require.NoError(t, err)
	require.Equal(t, "started\nstarted\n", string(b), "after an upgrade, a killed sidecar is followed by the upgraded binary")

	for range 5 {
		t.Log(strings.TrimSpace(i.upgrade("db-0").run(time.Minute)))
	}
	require.NotContains(t, i.out.String(), "did not exit cleanly")
	unlinked.send("go on")
	unlinked.ok(time.Minute)
	require.NoError(t, os.WriteFile(stop, nil, 0o644))
	random.ok(time.Minute)
}

// TestUpgradeToAnotherProtocol checks that a binary that needs different FUSE connection parameters
// refuses to take over a mount. The upgrade must report the reason and roll back to the old binary.
func TestUpgradeToAnotherProtocol(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	c := i.worker("", "unlinked", i.mount("db-0")+"/file").dialog()
	c.expect("unlinked")
	u := i.upgrade("--binary", wrapped(t, "", "--no-resend")).start()
	require.Error(t, u.wait(time.Minute))
	require.Contains(t, u.out.String(), "the FUSE connection was negotiated by an incompatible version of Remora")
	require.Contains(t, u.out.String(), "rolled back to the old binary")
	t.Log(strings.TrimSpace(u.out.String()))
	c.send("go on")
	c.expect("used")
	i.killSidecar("db-0")
	c.send("go on")
	c.ok(time.Minute)
}

func TestUpgradeOfAKeeperIsRolledBack(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startThreeReplicas(t)
	i.inSync("db-0")
	u := i.upgrade("keeper-node-1", "--binary", wrapped(t, `[ "$2" = --help ] || exit 1`, "")).start()
	require.Error(t, u.wait(3*time.Minute))
	require.Contains(t, u.out.String(), "the upgrade was rolled back")
	i.inSync("db-0")
}

func TestUpgradeGrowsASharedVolume(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startShared(t)
	require.NoError(t, os.WriteFile(i.dir+".yaml", []byte(strings.Replace(sharedClaim("{replicas: 3}"), "4Gi", "5Gi", 1)), 0o644))
	i.upgrade("db-1").run(time.Minute)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		out := i.program("", nil, "df", "--output=size", "-B1", i.mount("db-2")).run(time.Minute)
		if strings.Fields(out)[1] == strconv.Itoa(5<<30) {
			return
		}
		require.True(t, time.Now().Before(deadline), out)
	}
}

// TestGrowth checks that a larger size takes effect after a new start, after restart-pod, and after
// an upgrade while files are open. A smaller size must be rejected without data loss.
func TestGrowth(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	mount, manifest := i.mount("db-0"), i.dir+".yaml"
	size := func(want string) {
		require.NoError(t, os.WriteFile(manifest, []byte(supervisor.WithDefaultClass(statefulSet(1, want))), 0o644))
	}
	df := func(want int) {
		t.Helper()
		out := i.program("", nil, "df", "--output=size", "-B1", mount).run(time.Minute)
		require.Equal(t, strconv.Itoa(want<<30), strings.Fields(out)[1])
		require.Equal(t, uint64(want<<30), i.pod("db-0").Volumes[0].Size)
	}
	c := i.worker("", "unlinked", mount+"/file").dialog()
	c.expect("unlinked")
	df(4)
	size("5Gi")
	i.upgrade("db-0").run(time.Minute)
	df(5)
	c.send("go on")
	c.expect("used")
	c.send("go on")
	c.ok(time.Minute)

	size("6Gi")
	restart := func() *child {
		return i.program("", nil, programs.Remora, "dev", "restart-pod", "db-0", "--dir", i.dir)
	}
	restart().run(time.Minute)
	df(6)
	pid := i.served("db-0", 0)
	for _, bad := range []struct{ manifest, wantText string }{
		{statefulSet(1, "2Gi"), "a volume cannot shrink; allowed: 6Gi or more"},
		{"nonsense: [", "not YAML"},
		{strings.ReplaceAll(statefulSet(1, "6Gi"), "{name: db}", "{name: web}"), "pod db-0 is no longer in the manifests"},
	} {
		require.NoError(t, os.WriteFile(manifest, []byte(bad.manifest), 0o644))
		for _, c := range []*child{restart().start(), i.upgrade().start()} {
			require.Error(t, c.wait(time.Minute), c.name)
			require.Contains(t, c.out.String(), bad.wantText, c.name)
		}
		require.Equal(t, pid, i.served("db-0", 0), bad.wantText)
	}
	df(6)
	i.stop()
	size("7Gi")
	i.startAgain()
	df(7)
	require.Equal(t, "another file", i.program("", nil, "cat", mount+"/file").run(time.Minute))
}

// TestHangBudget checks that applications get an error instead of waiting forever when no sidecar
// can start. Once a sidecar starts, the volume must be remounted with all acknowledged writes.
func TestHangBudget(t *testing.T) {
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "1Gi"), "--hang-budget", "6s")
	mount := i.mount("db-0")
	i.program("", nil, "sh", "-c", `echo answered >"$0"/file`, mount).run(time.Minute)
	volumes := filepath.Join(i.dir, "nodes", "node-0", "default")
	scratch := volumes + ".aside"
	pid := i.served("db-0", 0)
	require.NoError(t, os.Rename(volumes, scratch)) // prevents any sidecar from starting
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	c := i.program("", nil, "cat", mount+"/file2").start()
	require.Error(t, c.wait(time.Minute))
	require.Regexp(t, "Software caused connection abort|Transport endpoint is not connected", c.out.String())
	require.Eventually(t, func() bool { return strings.Contains(i.out.String(), hangBudgetLog) }, time.Minute, 10*time.Millisecond)
	require.NoError(t, os.RemoveAll(volumes)) // remove what the failed sidecars created
	require.NoError(t, os.Rename(scratch, volumes))
	i.served("db-0", pid)
	require.Equal(t, "answered\n", i.program("", nil, "cat", mount+"/file").run(time.Minute))
	require.Equal(t, 1, strings.Count(i.out.String(), hangBudgetLog))
}

// TestCorruptionCausesNoCrashLoop checks that a sidecar that finds corruption reports it and keeps
// running, because a restart would only find the same corruption.
func TestCorruptionCausesNoCrashLoop(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	mount := i.mount("db-0")
	i.program("", nil, "sh", "-c", `head -c 2000000 /dev/urandom >"$0"/file; sync "$0"/file`, mount).run(time.Minute)
	// Add a second journal batch. Corruption in the last batch is indistinguishable from a torn
	// write (see docs/use/semantics.md), and on a busy machine the whole first file can be a single
	// batch.
	i.program("", nil, "sh", "-c", `echo more >"$0"/more; sync "$0"/more`, mount).run(time.Minute)
	pid := i.served("db-0", 0)
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	segments, err := filepath.Glob(filepath.Join(i.dir, "nodes", "*", "*", "disk-*", "journal", "*"))
	require.NoError(t, err)
	require.NotEmpty(t, segments)
	flipped := false
	for _, s := range segments {
		f, err := os.OpenFile(s, os.O_RDWR, 0)
		require.NoError(t, err)
		b := make([]byte, 1)
		const at = 300 << 10 // in the middle of the synced data
		if _, err := f.ReadAt(b, at); err == nil {
			b[0] ^= 0x10
			_, err = f.WriteAt(b, at)
			require.NoError(t, err)
			flipped = true
		}
		require.NoError(t, f.Close())
	}
	require.True(t, flipped, "no journal segment to corrupt: %v", segments)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	var corruptPID int
	require.Eventually(t, func() bool {
		p := i.pod("db-0")
		if p.PID == nil || *p.PID == pid || p.Volumes[0].State != "Damaged" {
			return false
		}
		corruptPID = *p.PID
		return true
	}, time.Minute, 20*time.Millisecond, "%s", i.out)
	time.Sleep(2 * time.Second) // long enough to reveal a crash loop
	require.Equal(t, &corruptPID, i.pod("db-0").PID)
	require.Regexp(t, `volume is not mounted .*state=Damaged`, i.out.String())
}

// hangBudgetLog is logged by remora dev when it aborts a mount that no sidecar serves.
const hangBudgetLog = "no sidecar served the volume within the hang budget"
