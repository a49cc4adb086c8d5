package cachefs

import (
	"fmt"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// TestChownClearsSetIDBits checks that chown clears the set-ID bits of everything except
// directories.
func TestChownClearsSetIDBits(t *testing.T) {
	log := &recordingLog{}
	fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, Session: 7, NewSession: true, Size: 1 << 40,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	defer fs.Close()
	for _, c := range []struct {
		name       string
		mode, want uint32
		uid, gid   uint32 // IDs of the caller
	}{
		{"file", syscall.S_IFREG | 0o6755, 0o755, 0, 0},
		{"fifo", syscall.S_IFIFO | 0o6755, 0o755, 0, 0},
		{"socket", syscall.S_IFSOCK | 0o6711, 0o711, 0, 0},
		{"device", syscall.S_IFCHR | 0o6755, 0o755, 0, 0},
		{"directory", syscall.S_IFDIR | 0o6755, 0o6755, 0, 0},
		{"without group execution, root", syscall.S_IFREG | 0o6745, 0o2745, 0, 0},
		{"without group execution, in the group", syscall.S_IFREG | 0o6745, 0o2745, 50, 60},
		{"without group execution, not in the group", syscall.S_IFREG | 0o6745, 0o745, 50, 70},
		{"without group execution, unknown caller", syscall.S_IFREG | 0o6745, 0o2745, Unknown, Unknown},
	} {
		a, err := fs.Create(&Caller{UID: 50, GID: 60}, meta.Root, c.name, Node{Mode: c.mode})
		require.NoError(t, err, c.name)
		gid := uint32(70)
		a, err = fs.SetAttr(&Caller{UID: c.uid, GID: c.gid}, a.Ino, SetAttr{GID: &gid, KillSuidGid: true})
		require.NoError(t, err, c.name)
		require.Equal(t, gid, a.GID, c.name)
		require.Equal(t, c.want, a.Mode&0o7777, c.name)
	}
}

// TestSetIDBitsWithUnknownCaller checks that set-ID bits are cleared only on explicit request when
// the kernel does not identify the caller. The kernel sends that request before a write, and only
// for callers that may not keep the bits.
func TestSetIDBitsWithUnknownCaller(t *testing.T) {
	fs, _ := newFS(t, 1<<20)
	unnamed := &Caller{UID: Unknown, GID: Unknown}
	for _, c := range []struct{ mode, asked uint32 }{{0o6755, 0o755}, {0o6745, 0o2745}, {0o2745, 0o745}} {
		a, err := fs.Create(&Caller{}, meta.Root, fmt.Sprintf("%o", c.mode), Node{Mode: syscall.S_IFREG | c.mode})
		require.NoError(t, err)
		is := func(want uint32, what string) {
			t.Helper()
			a, err := fs.Attr(a.Ino)
			require.NoError(t, err)
			require.Equal(t, want, a.Mode&0o7777, "%o after %s", c.mode, what)
		}
		require.NoError(t, fs.Fallocate(unnamed, a.Ino, 0, 0, 10_000))
		_, err = fs.Write(unnamed, a.Ino, 0, []byte("x"), false)
		require.NoError(t, err)
		_, err = fs.CopyRange(unnamed, a.Ino, 0, a.Ino, 5000, 100)
		require.NoError(t, err)
		is(c.mode, "changes by a caller that may keep set-ID bits")
		_, err = fs.SetAttr(unnamed, a.Ino, SetAttr{KillSuidGid: true})
		require.NoError(t, err)
		is(c.asked, "SetAttr with KillSuidGid")
		_, err = fs.Write(unnamed, a.Ino, 0, []byte("x"), true)
		require.NoError(t, err)
		is(c.asked, "the write that follows SetAttr")
	}
}
