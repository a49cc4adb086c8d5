package e2e

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// replicaMiB returns the disk space of all replicas, without journals.
func (i *instance) replicaMiB() (total int64) {
	dirs, _ := filepath.Glob(filepath.Join(i.dir, "nodes/*/*/*/replicas")) // the pattern is valid
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
			var st syscall.Stat_t
			if syscall.Lstat(path, &st) == nil { // files come and go
				total += st.Blocks * 512
			}
			return nil
		})
	}
	return total >> 20
}

// TestDiskUseFollowsContent writes and removes a scratch file until the total is a multiple of what a
// replica may use beyond its content. The volume is then left idle, and must return the rest.
func TestDiskUseFollowsContent(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	t.Parallel()
	for name, mode := range map[string]string{"files": "", "ext4": "ext4", "xfs": "xfs"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			i := startBlock(t, mode, statefulSet(1, "1Gi"))
			empty := i.replicaMiB()
			for range 10 {
				i.shellOutput("for n in 1 2 3 4 5; do dd if=/dev/zero of=scratch bs=128K count=128 conv=fsync status=none; rm scratch; done")
				require.Less(t, i.replicaMiB(), empty+400)
			}
			i.shellOutput("dd if=/dev/zero of=large bs=1M count=100 conv=fsync status=none; rm large")
			require.Eventually(t, func() bool { return i.replicaMiB() < empty+30 }, 3*time.Minute, 100*time.Millisecond)
		})
	}
}

// TestSmallFilesOnXFS checks that a replica on XFS takes about as much space as its files.
func TestSmallFilesOnXFS(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	t.Parallel()
	image, mount := filepath.Join(tempDir(t), "xfs.img"), tempDir(t)
	out, err := exec.Command("sh", "-ec", `truncate -s 4G $0; mkfs.xfs -q $0; mount -o loop $0 $1`, image, mount).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(mount, syscall.MNT_DETACH)) })
	i := start(t, filepath.Join(mount, "dev"), statefulSet(1, "1Gi"))
	empty := i.replicaMiB()
	i.shellOutput("head -c 16M /dev/urandom | split -a 4 -b 8K; sync -f .")
	require.Eventually(t, func() bool { return i.replicaMiB() >= empty+16 }, time.Minute, 100*time.Millisecond)
	require.Less(t, i.replicaMiB(), empty+32)
}
