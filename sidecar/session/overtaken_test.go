package session_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
)

func TestAPageThatWasReadDuringAWriteIsDropped(t *testing.T) {
	for name, c := range map[string]struct {
		run     func(m *remoteMount)
		dropped int
	}{
		"before": {func(m *remoteMount) { m.read(m.file, 1); m.write(m.file, []byte("n")) }, 0},
		"during": {func(m *remoteMount) { m.write(m.file, []byte("n")); m.requireSilence(); m.read(m.file, 1) }, 1},
		"queued later but served first": {func(m *remoteMount) {
			m.unique += 2
			m.read(m.file, 1)
			m.unique -= 4
			m.write(m.file, []byte("n"))
		}, 1},
		"other bytes": {func(m *remoteMount) { m.write(m.file, []byte("n")); m.sendRead(m.file, 8192, 1); m.readReply() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := startRemote(t, 1<<30, false)
			m.log.admission.Lock()
			c.run(m)
			m.log.admission.Unlock()
			errno, notifications := m.replyAfterNotifications()
			require.Zero(t, errno)
			require.Equal(t, c.dropped, min(notifications, 1))
		})
	}
}

func TestAStaleWritebackDoesNotUndoAWrite(t *testing.T) {
	m := startRemote(t, 1<<30, false)
	m.log.commit.Lock()
	m.untilExecuted(func() { m.write(m.file, []byte("new")) })
	m.untilExecuted(func() {
		m.send(16, m.file, [2]uint64{}, [2]uint32{9, fuse.WRITE_CACHE}, [2]uint64{}, []byte("old store"))
	})
	m.log.commit.Unlock()
	require.NoError(t, m.expectReplies(2))
	require.Equal(t, "new store", string(m.read(m.file, 9)))
}

// untilExecuted calls send, and waits until the owner has appended a record.
func (m *remoteMount) untilExecuted(send func()) {
	before := m.log.newest.Load()
	send()
	require.Eventually(m.t, func() bool { return m.log.newest.Load() > before }, 20*time.Second, time.Millisecond)
}

// TestAnUncachedWriteDropsMappedPages reads a page before the kernel sends a write that bypasses the page cache. A
// store to that page would otherwise undo the write.
func TestAnUncachedWriteDropsMappedPages(t *testing.T) {
	for name, c := range map[string]struct {
		open, write uint32 // flags
		dropped     int
	}{
		"mapped":         {open: syscall.O_RDWR, dropped: 1},
		"mapped, append": {open: syscall.O_RDWR, write: syscall.O_APPEND, dropped: 1},
		"not mappable":   {open: syscall.O_RDONLY},
	} {
		t.Run(name, func(t *testing.T) {
			m := startRemote(t, 1<<30, false)
			m.send(14, m.file, [2]uint32{c.open})
			errno, _ := m.replyAfterNotifications()
			require.Zero(t, errno)
			m.read(m.file, 1)
			m.send(16, m.file, [2]uint64{}, [2]uint32{1, fuse.WRITE_LOCKOWNER}, uint64(0), [2]uint32{c.write}, []byte("n"))
			errno, notifications := m.replyAfterNotifications()
			require.Zero(t, errno)
			require.Equal(t, c.dropped, min(notifications, 1))
		})
	}
}
