package aio

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/disk"
)

const size = 1 << 20

// tempFile returns a path on a disk. The default temporary directory may be in memory.
func tempFile(t *testing.T) string {
	dir, err := os.MkdirTemp("/var/tmp", "aio")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return filepath.Join(dir, "file")
}

func open(t *testing.T, path string) (disk.File, *Writer) {
	f, err := disk.OS.OpenReadWrite(path, disk.Category)
	require.NoError(t, err)
	w := Open(f)
	require.NotNil(t, w)
	t.Cleanup(func() {
		require.NoError(t, w.Close())
		require.NoError(t, f.Close())
	})
	return f, w
}

func content(n int) []byte { return bytes.Repeat([]byte{byte(n + 1)}, size) }

func requireContent(t *testing.T, path string, writes int) {
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	got := make([]byte, size)
	for n := range writes {
		_, err := f.ReadAt(got, int64(n)*size)
		require.NoError(t, err)
		require.True(t, bytes.Equal(content(n), got), "write %d", n)
	}
}

func TestWrites(t *testing.T) {
	const writes = growth/size + 2*depth
	path := tempFile(t)
	_, w := open(t, path)
	done := 0
	for n := range writes {
		data := content(n)
		require.True(t, w.Start(data, int64(n)*size, func() { done++; clear(data) }))
		require.LessOrEqual(t, n+1-done, depth)
	}
	require.Less(t, done, writes, "Start has waited for its write")
	require.NoError(t, w.WaitFor(writes*size, size))
	require.Less(t, done, writes, "WaitFor has waited for another range")
	require.NoError(t, w.Wait())
	require.Equal(t, writes, done)
	requireContent(t, path, writes)
}

func TestWaitForOrdersWritesToOneRange(t *testing.T) {
	_, w := open(t, tempFile(t))
	done := false
	require.True(t, w.Start(content(0), size, func() { done = true }))
	require.NoError(t, w.WaitFor(2*size-1, 1))
	require.True(t, done)
}

func TestUnsupportedWritesAreLeftToTheCaller(t *testing.T) {
	_, w := open(t, tempFile(t))
	require.False(t, w.Start(content(0)[1:][:alignment], 0, nil))
	require.False(t, w.Start(content(0), 1, nil))
	inMemory, err := vfs.NewMem().Create("file", disk.Category)
	require.NoError(t, err)
	require.False(t, Open(inMemory).Start(content(0), 0, nil))
	require.NoError(t, Open(inMemory).Wait())
}

func TestCompletions(t *testing.T) {
	path := tempFile(t)
	_, w := open(t, path)
	require.ErrorIs(t, w.finish(write{data: content(0)}, -int64(unix.EIO)), unix.EIO)
	require.NoError(t, w.finish(write{data: content(0)}, -int64(unix.ENOSPC)))
	require.NoError(t, w.finish(write{data: content(1), off: size}, alignment))
	requireContent(t, path, 2)
}

// TestWritesSurviveAKill kills a process that has writes in flight.
func TestWritesSurviveAKill(t *testing.T) {
	const variable = "REMORA_TEST_AIO_FILE"
	if path := os.Getenv(variable); path != "" {
		_, w := open(t, path)
		var all [depth][]byte
		for n := range all {
			all[n] = content(n)
		}
		for n, data := range all {
			require.True(t, w.Start(data, int64(n)*size, func() {}))
		}
		require.NoError(t, unix.Kill(os.Getpid(), unix.SIGKILL))
	}
	for range 5 {
		path := tempFile(t)
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), variable+"="+path)
		require.ErrorContains(t, child.Run(), "killed")
		requireContent(t, path, depth)
	}
}
