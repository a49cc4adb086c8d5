package cachefs

import (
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

// TestSetIDBitsWithUnknownCaller checks that, if the kernel does not identify the caller, set-ID bits
// are cleared by a change of data that the kernel has announced, and by nothing else.
func TestSetIDBitsWithUnknownCaller(t *testing.T) {
	unnamed := &Caller{UID: Unknown, GID: Unknown}
	changes := map[string]func(fs *FS, ino meta.Ino, announced bool) error{
		"fallocate": func(fs *FS, ino meta.Ino, _ bool) error { return fs.Fallocate(unnamed, ino, 0, 0, 10_000) },
		"zero":      func(fs *FS, ino meta.Ino, _ bool) error { return fs.Fallocate(unnamed, ino, FallocZeroRange, 0, 9000) },
		"write": func(fs *FS, ino meta.Ino, announced bool) error {
			_, err := fs.Write(unnamed, ino, 0, []byte("x"), announced)
			return err
		},
		"copy": func(fs *FS, ino meta.Ino, _ bool) error {
			_, err := fs.CopyRange(unnamed, ino, 0, ino, 5000, 100)
			return err
		},
	}
	for name, change := range changes {
		for _, c := range []struct{ mode, cleared uint32 }{{0o6755, 0o755}, {0o6745, 0o2745}, {0o2745, 0o745}} {
			fs, _ := newFS(t, 1<<20)
			a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | c.mode})
			require.NoError(t, err)
			is := func(want uint32, what string) {
				t.Helper()
				a, err := fs.Attr(a.Ino)
				require.NoError(t, err)
				require.Equal(t, want, a.Mode&0o7777, "%s: %o after %s", name, c.mode, what)
			}
			set := func(s SetAttr) {
				_, err := fs.SetAttr(unnamed, a.Ino, s)
				require.NoError(t, err)
			}
			require.NoError(t, changes["write"](fs, a.Ino, false))
			set(SetAttr{BeforeWrite: true})
			is(c.mode, "chown(-1, -1)")
			set(SetAttr{Mode: &c.mode})
			require.NoError(t, change(fs, a.Ino, false))
			is(c.mode, "a change by a caller that may keep set-ID bits")
			set(SetAttr{BeforeWrite: true})
			require.NoError(t, change(fs, a.Ino, true))
			is(c.cleared, "an announced change")
		}
	}
}

// savedResponses is a State that keeps the responses of a slowLog's records.
type savedResponses struct {
	*slowLog
	saved map[uint64][]byte
}

func (s savedResponses) Answer(_, unique uint64) ([]byte, bool) {
	b, ok := s.saved[unique]
	return b, ok
}

func TestAnnouncementSurvivesARestart(t *testing.T) {
	unnamed := &Caller{UID: Unknown, GID: Unknown, Unique: 2}
	fs, log := openSlow(t, false)
	a, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o6755})
	require.NoError(t, err)
	_, err = fs.SetAttr(unnamed, a.Ino, SetAttr{BeforeWrite: true})
	require.NoError(t, err)
	last := log.pending[len(log.pending)-1]
	require.NotEqual(t, unnamed.Unique, last.Unique, "the request's own response is dropped once it is delivered")
	state := savedResponses{log, map[uint64][]byte{last.Unique: last.Answer}}
	log.apply(len(log.pending))

	next, err := Open(t.Context(), Config{Log: log, State: state, Epoch: 2, Incarnation: 2, Session: 7, Size: 1 << 30,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, false)
	require.NoError(t, err)
	defer next.Close()
	require.NoError(t, next.Fallocate(unnamed, a.Ino, 0, 0, 10_000))
	a, err = next.Attr(a.Ino)
	require.NoError(t, err)
	require.EqualValues(t, 0o755, a.Mode&0o7777)
}
