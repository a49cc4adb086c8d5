package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
)

// fill is a script that fills the volume, checks that existing data can still be overwritten, then
// frees space and writes again.
const fill = `cd "$0"
yes 0123456789 | head -c 3000000 >kept; sync kept; sum=$(cksum <kept)
errors=$(dd if=/dev/zero of=big bs=64k 2>&1) && { echo "the volume never became full"; exit 1; }
case "$errors" in *'No space left on device'*) ;; *) echo "$errors"; exit 1;; esac
[ "$(cksum <kept)" = "$sum" ] || { echo "a file has changed"; exit 1; }
dd if=/dev/zero of=kept bs=64k count=40 conv=notrunc,fsync 2>/dev/null || { echo "existing data cannot be overwritten"; exit 1; }
[ "$(stat -f -c %f .)" -lt 16 ] || { echo "statfs reports free space"; exit 1; }
mkdir dir && mv kept dir/kept && mv dir/kept kept && rm big
for n in $(seq 300); do [ "$(stat -f -c %f .)" -gt 7000 ] && break; sleep 0.1; done # the kernel releases deleted files asynchronously
yes abcdefghij | head -c 20000000 >again && sync again && cksum <again`

// TestFullVolume checks that ENOSPC does not affect existing data, and that deleting a file frees
// its space.
func TestFullVolume(t *testing.T) {
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "32Mi"))
	sum := i.program("", nil, "sh", "-c", fill, i.mount("db-0")).run(time.Minute)
	i.killSidecar("db-0")
	require.Equal(t, sum, i.program("", nil, "sh", "-c", `cksum <"$0"/again`, i.mount("db-0")).run(time.Minute))
	i.stop()
	i.startAgain()
	require.Equal(t, sum, i.program("", nil, "sh", "-c", `cksum <"$0"/again`, i.mount("db-0")).run(time.Minute))
	require.Equal(t, uint64(32<<20), i.pod("db-0").Volumes[0].Size)
}

// fillPeers is a script that fills the disks of the peers while the volume is still below its size
// limit. It does so twice, to check that freed space is reusable.
const fillPeers = `cd "$0"
yes 0123456789 | head -c 3000000 >kept; sync kept; sum=$(cksum <kept)
for round in 1 2; do
	errors=$(dd if=/dev/zero of=big bs=1M count=2000 conv=fsync 2>&1) && { echo "round $round: the disks never became full"; exit 1; }
	case "$errors" in *'No space left on device'*) ;; *) echo "round $round: $errors"; exit 1;; esac
	[ "$(cksum <kept)" = "$sum" ] || { echo "a file has changed"; exit 1; }
	dd if=/dev/zero of=small bs=1M count=20 2>/dev/null && { echo "round $round: a write succeeded on full disks"; exit 1; }
	for n in $(seq 300); do [ "$(stat -f -c %a .)" -lt 5120 ] && break; sleep 0.1; done
	[ "$(stat -f -c %a .)" -lt 5120 ] || { echo "round $round: statfs reports free space"; exit 1; }
	rm big small
	for n in $(seq 300); do dd if=/dev/zero of=again bs=1M count=50 conv=fsync 2>/dev/null && break; sleep 0.1; done
	[ "$(stat -c %s again)" = 52428800 ] || { echo "round $round: freed space cannot be reused"; exit 1; }
	rm again
done
cksum <kept`

// mountSmallDisk gives a node of the dev directory a disk of 512 MiB, and returns its path.
func mountSmallDisk(t *testing.T, dir, node string) string {
	at := filepath.Join(dir, "nodes", node)
	require.NoError(t, os.MkdirAll(at, 0o700))
	require.NoError(t, unix.Mount("tmpfs", at, "tmpfs", 0, "size=512m,mode=0700"))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(at, unix.MNT_DETACH)) })
	return at
}

// TestOneDiskIsFull lets another process completely fill the disk of a follower's node. Writes must
// continue, `remora status` must name the node, and the replica must recover when space is freed.
func TestOneDiskIsFull(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	dir := filepath.Join(tempDir(t), "dev")
	ballast := filepath.Join(mountSmallDisk(t, dir, "node-2"), "ballast")
	i := start(t, dir, replicated(1))
	i.inSync("db-0")
	shell := func(script, arg string) { i.program("", nil, "sh", "-c", script, arg).run(2 * time.Minute) }
	shell(`! cat /dev/zero >"$0" 2>/dev/null`, ballast)
	shell(`dd if=/dev/zero of="$0"/big bs=1M count=100 conv=fsync`, i.mount("db-0"))
	require.Eventually(t, func() bool {
		return strings.Contains(i.program("", nil, programs.Remora, "status", "--dir", dir).run(time.Minute), "disk full on node-2: new writes")
	}, time.Minute, 200*time.Millisecond, "status must name the node, and not predict ENOSPC")

	require.NoError(t, os.Remove(ballast))
	// A replica that has lagged for only a few seconds counts as in sync during its state transfer.
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		out, err := i.supervised.Command(time.Minute, "verify", "data-db-0", "--dir", dir)
		assert.NoError(c, err, "%s", out)
	}, 2*time.Minute, 100*time.Millisecond)
	i.inSync("db-0")
}

// TestPeersDisksAreFull checks that an application gets ENOSPC, rather than blocking, when no
// quorum of replicas has space for its writes.
func TestPeersDisksAreFull(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	dir := filepath.Join(tempDir(t), "dev")
	for _, node := range []string{"node-1", "node-2"} {
		mountSmallDisk(t, dir, node)
	}
	i := start(t, dir, strings.Replace(replicated(1), "size: 1Gi", "size: 4Gi", 1))
	i.program("", nil, "sh", "-c", fillPeers, i.mount("db-0")).run(3 * time.Minute)
	i.inSync("db-0")
	require.NotContains(t, i.out.String(), "panic")
}
