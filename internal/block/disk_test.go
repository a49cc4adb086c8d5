package block

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/meta"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == HelperCommand {
		if err := RunHelper(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		unix.Exit(0) // os.Exit sleeps for a second under the race detector
	}
	os.Exit(m.Run())
}

func do(t *testing.T, d *Disk, op Op) error {
	return d.Do(t.Context(), Request{Op: op, FSType: "ext4", Size: 16 << 20, FSGroup: 1000})
}

// mounted returns a formatted and mounted Disk and its backing file, which is in a plain directory
// instead of a FUSE mount.
func mounted(t *testing.T) (*Disk, string) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts loop devices")
	}
	target := t.TempDir()
	dir := BackingDir(target)
	file := filepath.Join(dir, meta.DiskName)
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, unix.Setxattr(dir, meta.XattrDisk, []byte(meta.DiskUnformatted), 0))
	d, err := Open(target, "data", nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	require.ErrorIs(t, os.WriteFile(target+"/early", nil, 0o600), unix.EROFS)
	require.NoError(t, do(t, d, Format))
	require.NoError(t, unix.Setxattr(dir, meta.XattrDisk, []byte("ext4"), 0))
	require.ErrorContains(t, do(t, d, Format), "never formatted again")
	require.NoError(t, do(t, d, Mount))
	return d, file
}

func stat(t *testing.T, path string) (st unix.Stat_t) {
	require.NoError(t, unix.Stat(path, &st))
	return st
}

func TestUnmountKeepsMountUsedByContainer(t *testing.T) {
	d, file := mounted(t)
	root := stat(t, d.target)
	require.EqualValues(t, unix.S_IFDIR|0o2777, root.Mode)
	require.EqualValues(t, 1000, root.Gid)
	container, err := unix.OpenTree(unix.AT_FDCWD, d.target, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(container)
	require.True(t, Is(do(t, d, Unmount), Busy))
	require.Equal(t, root.Dev, stat(t, d.target).Dev)

	f, err := os.Open(file)
	require.NoError(t, err)
	defer f.Close()
	require.ErrorIs(t, unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK, "no second loop device")
}

func TestNothingStaysFrozen(t *testing.T) {
	d, _ := mounted(t)
	// tryThaw returns EINVAL if the file system is not frozen.
	tryThaw := func() error {
		return ifMounted(d.target, func(root *os.File) error { return ioctl(root, ioctlThaw, new(int32)) })
	}
	require.NoError(t, do(t, d, Freeze))
	require.NoError(t, tryThaw())
	for _, next := range []Op{Thaw, Mount} {
		require.NoError(t, do(t, d, Freeze))
		require.NoError(t, do(t, d, next))
		require.ErrorIs(t, tryThaw(), unix.EINVAL, next)
	}
	require.NoError(t, do(t, d, Freeze))
	d.frozen.kill() // simulate killing the holder together with its helper
	adopted := Adopt(d.target, "data", nil)
	defer adopted.Release()
	require.NoError(t, do(t, adopted, Sync))
	require.ErrorIs(t, tryThaw(), unix.EINVAL)
}

func TestDeletedBlocksAreDiscarded(t *testing.T) {
	d, file := mounted(t)
	require.NoError(t, os.WriteFile(d.target+"/file", make([]byte, 4<<20), 0o600))
	require.NoError(t, do(t, d, Sync))
	before := stat(t, file).Blocks
	require.NoError(t, os.Remove(d.target+"/file"))
	require.NoError(t, do(t, d, Sync))
	require.Eventually(t, func() bool { return stat(t, file).Blocks < before-3<<20/512 }, time.Minute, time.Millisecond)
}

func TestTrim(t *testing.T) {
	d, file := mounted(t)
	require.NoError(t, unix.Mount("", d.target, "", unix.MS_REMOUNT, "nodiscard"))
	require.NoError(t, os.WriteFile(d.target+"/file", make([]byte, 4<<20), 0o600))
	require.NoError(t, do(t, d, Sync))
	require.NoError(t, os.Remove(d.target+"/file"))
	require.NoError(t, do(t, d, Sync))
	before := stat(t, file).Blocks
	d.trim()
	require.Less(t, stat(t, file).Blocks, before-3<<20/512)
}

func TestWeeklyAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trims := 0
		for range 21 {
			stop := make(chan struct{})
			time.AfterFunc(24*time.Hour, func() { close(stop) })
			weekly("data-db-0", stop, func() { trims++ })
		}
		require.Equal(t, 3, trims)
	})
}

func TestDiskSymlinkIsRejected(t *testing.T) {
	target, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
	require.NoError(t, os.WriteFile(other, nil, 0o600))
	require.NoError(t, os.Mkdir(BackingDir(target), 0o700))
	require.NoError(t, os.Symlink(other, filepath.Join(BackingDir(target), meta.DiskName)))
	_, err := openBacking(target, 0)
	require.ErrorIs(t, err, unix.ELOOP)
}

func TestDiskIsNoLargerThanItsVolume(t *testing.T) {
	d, _ := mounted(t)
	device, err := mountOf(d.target)
	require.NoError(t, err)
	f, err := os.Open(device.Source)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, checkSize(f, 16<<20))
	require.ErrorContains(t, checkSize(f, 8<<20), "the disk has 16777216 bytes")
}
