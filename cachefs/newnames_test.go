package cachefs

import (
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// searchedState counts the lookups that reach the store.
type searchedState struct {
	State
	gets int
}

func (s *searchedState) Get(key []byte) ([]byte, bool, error) {
	s.gets++
	return s.State.Get(key)
}

func mustCreate(t *testing.T, fs *FS, parent meta.Ino, name string, kind uint32) meta.Ino {
	a, err := fs.Create(&Caller{}, parent, name, Node{Mode: kind | 0o755})
	require.NoError(t, err)
	return a.Ino
}

func TestCreatingFilesInANewDirectoryDoesNotSearchTheStore(t *testing.T) {
	fs, log := openSlow(t, false)
	dir := mustCreate(t, fs, meta.Root, "dir", syscall.S_IFDIR)
	state := &searchedState{State: log}
	fs.view.state, fs.cfg.State = state, state
	for i := range 1000 {
		for _, parent := range []meta.Ino{dir, meta.Root} {
			_, err := fs.Lookup(parent, strconv.Itoa(i))
			require.ErrorIs(t, err, syscall.ENOENT)
			mustCreate(t, fs, parent, strconv.Itoa(i), syscall.S_IFREG)
		}
	}
	require.Less(t, state.gets, 10, "only false positives may reach the store")
}

// TestNewNamesHidesNoName looks up names that reached a new directory in each possible way, before
// and after the filter has overflowed, and after a restart.
func TestNewNamesHidesNoName(t *testing.T) {
	fs, log := openSlow(t, false)
	dir := mustCreate(t, fs, meta.Root, "dir", syscall.S_IFDIR)
	file := mustCreate(t, fs, dir, "created", syscall.S_IFREG)
	_, err := fs.Link(&Caller{}, file, dir, "linked")
	require.NoError(t, err)
	mustCreate(t, fs, meta.Root, "outside", syscall.S_IFREG)
	require.NoError(t, fs.Rename(&Caller{}, meta.Root, "outside", dir, "renamed", 0))
	names := []string{"created", "linked", "renamed"}
	check := func(fs *FS, when string) {
		for _, name := range names {
			_, err := fs.Lookup(dir, name)
			require.NoError(t, err, "%s, %s", name, when)
		}
	}
	check(fs, "in the filter")

	fs.view.names.count = maxNewNames
	names = append(names, "overflowing", "later")
	mustCreate(t, fs, dir, "overflowing", syscall.S_IFREG)
	mustCreate(t, fs, dir, "later", syscall.S_IFREG)
	require.Zero(t, fs.view.names.count, "the filter must have restarted")
	check(fs, "after an overflow")

	log.apply(len(log.pending))
	next, err := Open(t.Context(), fs.cfg, false)
	require.NoError(t, err)
	defer next.Close()
	check(next, "after a restart")
}
