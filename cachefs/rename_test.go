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

// listed lists the root directory one entry at a time, calls do after each entry, and returns how
// often each name appeared.
func listed(t *testing.T, fs *FS, do func(name string)) map[string]int {
	t.Helper()
	seen := map[string]int{}
	after, ended := uint64(cookieDotDot), false
	for n := 0; !ended; n++ {
		require.Less(t, n, 100, "the listing does not end: %v", seen)
		name := ""
		require.NoError(t, fs.ReadDir(meta.Root, after, func(e meta.CookieEntry) bool {
			name, after = e.Name, e.Cookie
			return false
		}))
		if ended = name == ""; !ended {
			seen[name]++
			do(name)
		}
	}
	return seen
}

// TestRenameKeepsDirectoryPosition checks that a listing ends even if every listed entry is renamed
// and renamed back, and that a name that is replaced during the listing appears once.
func TestRenameKeepsDirectoryPosition(t *testing.T) {
	log := &recordingLog{}
	fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, Session: 7, Size: 1 << 30,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	defer fs.Close()
	create := func(name string) {
		_, err := fs.Create(&Caller{}, meta.Root, name, Node{Mode: syscall.S_IFREG | 0o644})
		require.NoError(t, err)
	}
	rename := func(from, to string, flags uint32) {
		require.NoError(t, fs.Rename(&Caller{}, meta.Root, from, meta.Root, to, flags))
	}
	once := map[string]int{}
	for n := range 5 {
		create(fmt.Sprint("f", n))
		once[fmt.Sprint("f", n)] = 1
	}
	require.Equal(t, once, listed(t, fs, func(name string) {
		rename(name, "away", 0)
		rename("away", name, 0)
	}))
	require.Equal(t, once, listed(t, fs, func(name string) {
		if name == "f2" {
			for _, replaced := range []string{"f0", "f2", "f4"} {
				create("z")
				rename("z", replaced, 0)
			}
			rename("f1", "f3", RenameExchange)
		}
	}))
}

// TestRenameLeavesWhiteout checks that the whiteout is created in the same record as the rename.
// The old name thus exists at all times, and a crash cannot leave the rename half done.
func TestRenameLeavesWhiteout(t *testing.T) {
	fs, log := newFS(t, 1<<20)
	dir, err := fs.Create(&Caller{}, meta.Root, "dir", Node{Mode: syscall.S_IFDIR | 0o755})
	require.NoError(t, err)
	for _, name := range []string{"a", "b", "c", "d"} {
		_, err := fs.Create(&Caller{}, meta.Root, name, Node{Mode: syscall.S_IFREG | 0o644})
		require.NoError(t, err)
	}
	for _, c := range []struct {
		from, to string
		parent   meta.Ino
		flags    uint32
	}{
		{"a", "new", meta.Root, RenameWhiteout},
		{"b", "c", meta.Root, RenameWhiteout},
		{"d", "d", dir.Ino, RenameWhiteout | RenameNoReplace},
		{"dir", "dir2", meta.Root, RenameWhiteout},
	} {
		moved, err := fs.Lookup(meta.Root, c.from)
		require.NoError(t, err)
		before := len(log.appended)
		require.NoError(t, fs.Rename(&Caller{UID: 3, GID: 4}, meta.Root, c.from, c.parent, c.to, c.flags))
		require.Len(t, log.appended, before+1)
		now, err := fs.Lookup(c.parent, c.to)
		require.NoError(t, err)
		require.Equal(t, moved.Ino, now.Ino)
		whiteout, err := fs.Lookup(meta.Root, c.from)
		require.NoError(t, err)
		require.EqualValues(t, syscall.S_IFCHR, whiteout.Mode)
		require.Zero(t, whiteout.Rdev)
		require.EqualValues(t, []uint32{3, 4, 1}, []uint32{whiteout.UID, whiteout.GID, whiteout.Nlink})
	}
	require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1, "d": 1, "dir": 1, "dir2": 1, "new": 1}, listed(t, fs, func(string) {}))
	root, err := fs.Attr(meta.Root)
	require.NoError(t, err)
	require.EqualValues(t, 7, root.Size)
	require.EqualValues(t, 3, root.Nlink)
	for _, flags := range []uint32{RenameExchange | RenameWhiteout, RenameExchange | RenameNoReplace, 8} {
		require.ErrorIs(t, fs.Rename(&Caller{}, meta.Root, "new", meta.Root, "c", flags), syscall.EINVAL)
	}
}
