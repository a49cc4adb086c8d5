package e2e

import (
	"encoding/json"
	"flag"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

var blockFS = flag.String("fs", "",
	"run tests such as TestStorm on block volumes with this file system: ext4 or xfs")

// withFS turns the volume of a statefulSet manifest into a block volume with the file system fs. An
// empty fs leaves the manifest unchanged.
func withFS(manifest, fs string) string {
	if fs == "" {
		return manifest
	}
	const key = "\n        data.remora.dev/"
	return strings.Replace(manifest, key, key+"mode: block"+key+"fs: "+fs+key, 1)
}

func eachFS(t *testing.T, test func(t *testing.T, fs string)) {
	needRoot(t)
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) { test(t, fs) })
	}
}

func startBlock(t *testing.T, fs, manifest string, args ...string) *instance {
	t.Helper()
	needRoot(t)
	return start(t, filepath.Join(tempDir(t), "dev"), withFS(manifest, fs), args...)
}

// onDisk prepares a shell script that runs in the mount of db-0. In the script, $DISK is the path
// of the block volume's disk image.
func (i *instance) onDisk(script string) *child {
	env := []string{"DISK=" + filepath.Join(i.dir, "pods/db-0/.data.disk/disk")}
	return i.program("", env, "sh", "-ec", `PATH=$PATH:/usr/sbin; cd "$0"; `+script, i.mount("db-0"))
}

func (i *instance) shellOutput(script string) string {
	i.t.Helper()
	return strings.TrimSpace(i.onDisk(script).run(time.Minute))
}

func (i *instance) setManifest(manifest string) {
	require.NoError(i.t, os.WriteFile(i.dir+".yaml", []byte(supervisor.WithDefaultClass(manifest)), 0o644))
}

func (i *instance) waitForLog(text string) {
	i.t.Helper()
	require.Eventually(i.t, func() bool { return strings.Contains(i.out.String(), text) },
		startLimit, 10*time.Millisecond, text)
}

// checkClean runs `remora check`, which includes e2fsck or xfs_repair, on a stopped instance and
// requires a clean file system.
func (i *instance) checkClean() {
	i.t.Helper()
	out := i.program("", nil, programs.Remora, "check", "-v", i.dir).run(5 * time.Minute)
	require.Contains(i.t, out, "clean after journal replay")
}

// TestBlockVolume checks that synced data survives a killed sidecar, a lost node and a killed
// supervisor, and that a clean shutdown also preserves unsynced data.
func TestBlockVolume(t *testing.T) {
	longtest.Skip(t)
	eachFS(t, func(t *testing.T, fs string) {
		i := startBlock(t, fs, replicated(1))
		require.Equal(t, fs+" 777 1 4096", i.shellOutput(`loop=/sys/dev/block/$(mountpoint -d .)
			echo $(findmnt -no FSTYPE "$0" | tail -1; stat -c %a .; cat $loop/loop/dio $loop/queue/logical_block_size)`))
		l := i.ledger("db-0")
		l.waitForAcks(20)
		i.killSidecar("db-0")
		l.waitForAcks(20)
		i.dev("fail-node", i.pod("db-0").Node).run(2 * time.Minute)
		l.check()

		i.inSync("db-0")
		l = i.ledger("db-0")
		l.waitForAcks(20)
		require.True(t, i.end(syscall.SIGKILL))
		_ = l.wait(time.Minute)
		i.startAgain()
		l.check()

		i.shellOutput("echo not synced >late")
		user := i.onDisk("echo here; read never").dialog() // keeps the mount busy
		user.expect("here")
		i.stop()
		user.kill()
		i.checkClean()
		i.startAgain()
		require.Equal(t, "not synced", i.shellOutput("cat late"))
		i.stop()
		left, err := os.ReadFile("/proc/self/mountinfo")
		require.NoError(t, err)
		require.NotContains(t, string(left), i.dir)
	})
}

// TestBlockStopBesideOtherPods checks that, on shutdown, the sidecars that host replicas of a block
// volume keep running until its dirty pages are written back.
func TestBlockStopBesideOtherPods(t *testing.T) {
	longtest.Skip(t)
	others := strings.ReplaceAll(statefulSet(2, "64Mi"), ": db", ": web")
	i := startBlock(t, "ext4", replicated(1)+"\n---\n"+others)
	i.inSync("db-0")
	want := i.shellOutput("head -c 32M /dev/urandom >late; md5sum late")
	i.stop()
	i.startAgain()
	require.Equal(t, want, i.shellOutput("md5sum late"))
}

// TestBlockSpace checks that a full file system returns ENOSPC rather than an I/O error, that
// deleted blocks are discarded, and that the volume can grow.
func TestBlockSpace(t *testing.T) {
	longtest.Skip(t)
	eachFS(t, func(t *testing.T, fs string) {
		i := startBlock(t, fs, statefulSet(1, "300Mi"))
		require.Contains(t, i.shellOutput("echo kept >file; ! cat /dev/zero >large; sync -f ."), "No space left on device")
		require.Greater(t, i.pod("db-0").Volumes[0].Used, uint64(200<<20))
		var st struct {
			Pods []struct {
				Volumes []struct{ Block struct{ Discarded int } }
			}
		}
		require.Eventually(t, func() bool { // XFS frees blocks asynchronously
			i.shellOutput("rm -f large; sync -f .")
			return json.Unmarshal(i.statusJSON(), &st) == nil && st.Pods[0].Volumes[0].Block.Discarded > 200<<20
		}, time.Minute, 10*time.Millisecond)
		require.Less(t, i.pod("db-0").Volumes[0].Used, uint64(20<<20))
		require.Regexp(t, `data-db-0 +`+fs+` +300Mi +\S+ +2\d\d`, i.shellOutput(programs.Remora+" status --dir "+i.dir))

		inodes := number(t, i.shellOutput("stat -f -c %c ."), "")
		l := i.ledger("db-0")
		l.waitForAcks(5)
		i.setManifest(withFS(statefulSet(1, "2Gi"), fs))
		i.upgrade().run(time.Minute)
		i.served("db-0", 0)
		l.waitForAcks(5)
		l.check()
		if fs == "ext4" && number(t, i.shellOutput("stat -f -c %c ."), "") == inodes {
			i.waitForLog("online resize of ext4 requires CAP_SYS_RESOURCE")
			i.dev("restart-pod", "db-0").run(time.Minute)
		}
		require.Greater(t, number(t, i.shellOutput("stat -f -c %b ."), "")*4096, 1900<<20)
		require.Greater(t, number(t, i.shellOutput("stat -f -c %c ."), ""), 4*inodes)
		require.Equal(t, "kept", i.shellOutput("cat file"))
		i.stop()
		i.checkClean()
	})
}

// TestBlockSnapshot checks that a snapshot of a block volume includes unsynced data, that the
// application keeps running, and that the restored volume can be mounted alongside the original.
func TestBlockSnapshot(t *testing.T) {
	longtest.Skip(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	eachFS(t, func(t *testing.T, fs string) {
		server := httptest.NewServer(faulty.New())
		t.Cleanup(server.Close)
		bucket := "--bucket=" + server.URL + "/volumes"
		i := startBlock(t, fs, statefulSet(1, "300Mi"), bucket)
		l := i.ledger("db-0")
		for _, text := range []string{"first", "later"} {
			i.shellOutput("echo " + text + " | dd of=file conv=notrunc")
			i.program("", nil, programs.Remora, "snapshot", "create", "data-db-0", "--dir", i.dir).run(time.Minute)
			l.waitForAcks(5)
		}
		l.check()
		other := filepath.Join(tempDir(t), "other")
		i.program("", os.Environ(), programs.Remora, "restore", "data-db-0", "--to", "data-db-0", "--dir", other,
			"--key", filepath.Join(i.dir, "keys/default/data-db-0.key"), bucket).run(time.Minute)
		there := start(t, other, withFS(statefulSet(1, "300Mi"), fs), bucket)
		require.Equal(t, "later", there.shellOutput("cat file"))
		there.stop()
		there.checkClean()
	})
}

// TestBlockHangBudget checks that applications get I/O errors if no sidecar starts within the hang
// budget, and that the next mount has all synced data.
func TestBlockHangBudget(t *testing.T) {
	longtest.Skip(t)
	eachFS(t, func(t *testing.T, fs string) {
		i := startBlock(t, fs, statefulSet(1, "300Mi"), "--hang-budget=8s")
		l := i.ledger("db-0")
		l.waitForAcks(5)
		pid, keys := i.served("db-0", 0), filepath.Join(i.dir, "keys/default/data-db-0.key")
		require.NoError(t, os.Rename(keys, keys+".away"))
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		l.ok(time.Minute)
		i.waitForLog("aborted its FUSE connection")
		require.Error(t, i.onDisk("echo lost >file").start().wait(time.Minute))
		require.NoError(t, os.Rename(keys+".away", keys))
		i.served("db-0", pid)
		l.check()
		i.stop()
		i.checkClean()
	})
}
