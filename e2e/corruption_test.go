package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestCorruptReplicasRecover corrupts the files of a volume's replicas in several ways. Each time,
// it kills the process that serves the replica and waits until three replicas are in sync again.
// Recovery must be automatic and must lose no acknowledged write. No fsync may fail, except when
// the owner's journal is corrupt.
func TestCorruptReplicasRecover(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startThreeReplicas(t)
	i.inSync("db-0")
	l := i.ledger("db-0")
	l.waitForAcks(100)

	// Corrupt a follower's metadata. The replica is rebuilt and keeps its ID.
	i.crash("keeper-node-1") // the restart flushes its state to files
	i.inSync("db-0")
	id := i.replicaOn("db-0", "node-1")
	i.flip(filepath.Join("node-1", "default", "disk-0", "replicas", id, "meta", "*"), 0)
	i.crash("keeper-node-1")
	i.waitForPodLog("keeper-node-1", "the state of this replica is corrupt")
	i.inSync("db-0")
	require.Equal(t, id, i.replicaOn("db-0", "node-1"))
	l.waitForAcks(20)

	// Corrupt a follower's journal, then its superblock. Each time, a new replica replaces the
	// follower.
	for _, what := range []string{"journal/*.seg", "replicas/" + id + "/superblock"} {
		from := int64(8192)
		if strings.HasSuffix(what, "superblock") {
			what, from = "replicas/"+i.replicaOn("db-0", "node-1")+"/superblock", 0
			i.flip(filepath.Join("node-1", "default", "disk-1", what), from)
		} else {
			i.flip(filepath.Join("node-1", "default", "disk-0", what), from)
		}
		old := i.replicaOn("db-0", "node-1")
		i.crash("keeper-node-1")
		i.waitForReplacement("db-0", "node-1", old)
		l.waitForAcks(20)
		i.inSync("db-0")
	}

	// Corrupt the owner's metadata. The application keeps running.
	id = i.replicaOn("db-0", "node-0")
	i.crash("db-0")
	l.waitForAcks(20)
	i.flip(filepath.Join("node-0", "default", "disk-0", "replicas", id, "meta", "*"), 0)
	i.crash("db-0")
	i.waitForPodLog("db-0", "the state of this replica is corrupt")
	l.waitForAcks(20)
	i.inSync("db-0")
	require.Equal(t, id, i.replicaOn("db-0", "node-0"))

	// Corrupt the owner's journal. Unsynced writes that no other replica has are lost, so the
	// application must restart.
	i.flip(filepath.Join("node-0", "default", "disk-0", "journal", "*.seg"), 8192)
	i.crash("db-0")
	_ = l.wait(2 * startLimit)
	i.waitForReplacement("db-0", "node-0", id)
	i.inSync("db-0")
	i.served("db-0", 0)
	l.check()
}

// crash kills the sidecar of a pod or keeper, and waits until a new process has started.
func (i *instance) crash(pod string) {
	i.t.Helper()
	var pid int
	require.Eventually(i.t, func() bool {
		if p := i.pod(pod).PID; p != nil {
			pid = *p
		}
		return pid != 0
	}, startLimit, 10*time.Millisecond)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		require.ErrorIs(i.t, err, syscall.ESRCH) // the process has just exited
	}
	require.Eventually(i.t, func() bool {
		p := i.pod(pod).PID
		return p != nil && *p != pid
	}, startLimit, 10*time.Millisecond, "%s", i.out)
}

// flip corrupts the files below the nodes' directory that match pattern. It flips one bit in every
// 512th byte, from the offset from up to 128 KiB.
func (i *instance) flip(pattern string, from int64) {
	i.t.Helper()
	files, err := filepath.Glob(filepath.Join(i.dir, "nodes", pattern))
	require.NoError(i.t, err)
	require.NotEmpty(i.t, files, pattern)
	for _, name := range files {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if os.IsNotExist(err) {
			continue // the running process has deleted the file
		}
		require.NoError(i.t, err)
		var b [1]byte
		for off := from; off < 128<<10; off += 512 {
			if _, err := f.ReadAt(b[:], off); err != nil {
				break
			}
			b[0] ^= 0x40
			_, err := f.WriteAt(b[:], off)
			require.NoError(i.t, err)
		}
		require.NoError(i.t, f.Close())
	}
}

// replicaOn returns the ID of the volume's replica on a node.
func (i *instance) replicaOn(pod, node string) string {
	i.t.Helper()
	for _, r := range i.pod(pod).Volumes[0].Replicas {
		if r.Node == node && r.State != "Lost" {
			return r.ID
		}
	}
	require.FailNow(i.t, "the node has no replica", node)
	return ""
}

// waitForReplacement waits until the node has a new replica and the volume no longer lists the old
// replica.
func (i *instance) waitForReplacement(pod, node, old string) {
	i.t.Helper()
	require.Eventually(i.t, func() bool {
		another := false
		for _, v := range i.pod(pod).Volumes {
			for _, r := range v.Replicas {
				if r.ID == old {
					return false
				}
				another = another || r.Node == node
			}
		}
		return another
	}, 2*startLimit, 20*time.Millisecond, "%s", i.out)
}

// waitForPodLog waits until the log of a pod's sidecar contains text.
func (i *instance) waitForPodLog(pod, text string) {
	i.t.Helper()
	require.Eventually(i.t, func() bool {
		b, err := os.ReadFile(filepath.Join(i.dir, "logs", pod+".log"))
		return err == nil && strings.Contains(string(b), text)
	}, startLimit, 20*time.Millisecond, "%s", i.out)
}
