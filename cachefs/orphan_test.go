package cachefs

import (
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// TestTookOver checks that, after a takeover, the kernel is queried before an unlinked file is
// removed. The kernel may have dropped a file whose FORGET was lost, and it may still reference a
// file although this process has seen more FORGETs than lookups.
func TestTookOver(t *testing.T) {
	log := &recordingLog{}
	fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, Session: 7, Size: 1 << 30,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	unlinked := func(name string) meta.Ino {
		a, err := fs.Create(&Caller{}, meta.Root, name, Node{Mode: syscall.S_IFREG | 0o644})
		require.NoError(t, err)
		_, err = fs.Write(&Caller{}, a.Ino, 0, make([]byte, 1<<16), false)
		require.NoError(t, err)
		require.NoError(t, fs.Unlink(&Caller{}, meta.Root, name))
		return a.Ino
	}
	open, forgotten := unlinked("open"), unlinked("forgotten")
	clear(fs.reaper.lookups) // the previous process's counts are lost
	asked := make(chan meta.Ino, 10)
	knows := map[meta.Ino]bool{open: true}
	fs.TookOver(func(ino meta.Ino) bool {
		asked <- ino
		return knows[ino]
	})
	require.ElementsMatch(t, []meta.Ino{open, forgotten}, []meta.Ino{<-asked, <-asked})
	fs.AddKernelRef(open)
	fs.Forget(open, 5) // a FORGET from before the latest lookup
	require.Equal(t, open, <-asked)
	fs.Close()
	_, err = fs.Attr(open)
	require.NoError(t, err)
	_, err = fs.Attr(forgotten)
	require.ErrorIs(t, err, syscall.ESTALE)
	require.Equal(t, uint64(1<<16), fs.Statfs().Used)
}

// TestTookOverBeforeTmpfileResponse checks that a takeover keeps an O_TMPFILE file that the kernel has yet
// to receive, and removes it later if the kernel never does.
func TestTookOverBeforeTmpfileResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &recordingLog{}
		fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, Session: 7, Size: 1 << 30,
			Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
		require.NoError(t, err)
		defer fs.Close()
		a, err := fs.Tmpfile(&Caller{}, meta.Root, Node{Mode: syscall.S_IFREG | 0o600})
		require.NoError(t, err)
		fs.TookOver(func(meta.Ino) bool { return false })
		time.Sleep(10 * time.Second)
		_, err = fs.Attr(a.Ino)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		_, err = fs.Attr(a.Ino)
		require.ErrorIs(t, err, syscall.ESTALE)
	})
}
