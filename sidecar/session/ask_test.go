package session_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/sidecar/session"
)

// hole makes a file with a hole that the kernel has read, so that it may have content there that nobody else has seen.
func (k *kernel) hole(name string) uint64 {
	k.t.Helper()
	node := k.mknod(name)
	errno, _ := k.request(4, node, [22]uint32{0: 1 << 3, 4: 1 << 20}) // SETATTR of the size
	require.Zero(k.t, errno)
	require.Len(k.t, k.read(node, 4096), 4096)
	return node
}

// seek looks for data from the beginning on: it is put off until the kernel was asked.
func (k *kernel) seek(node uint64) { k.send(46, node, [2]uint64{}, [2]uint32{unix.SEEK_DATA}) }

// asking starts a session whose questions go to a program of the shell, which has a directory for itself as $0.
func startWithHelper(t *testing.T, flags uint64, command string) (*kernel, *session.Session, *holder, string) {
	t.Helper()
	k, cfg, fs := connect(t)
	dir := t.TempDir()
	cfg.Ask = []string{"/bin/sh", "-c", command, dir}
	k.init(flags)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	require.NoError(t, k.expectReplies(1))
	t.Cleanup(func() {
		require.NoError(t, unix.Close(k.fd))
		<-s.Done()
		fs.Close()
	})
	return k, s, cfg.Connection.(*holder), dir
}

func exists(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return err == nil
}

// What was put off when a process died is answered by its successor, once, however much it is; and holds no worker there.
func TestSuccessorFindsDeferredRequests(t *testing.T) {
	const many = 50
	k, _, h, dir := startWithHelper(t, allFlags&^fuse.CAP_HAS_RESEND, "cat >$0/questions") // which is never answered
	for n := range many {
		k.seek(k.hole(strconv.Itoa(n)))
		k.getattr()
		require.NoError(t, k.expectReplies(1))
	}
	require.Eventually(t, func() bool { // a request is put off for good when its question is out
		info, err := os.Stat(dir + "/questions")
		return err == nil && info.Size() == many*48
	}, time.Minute, time.Millisecond)
	k.waitIdle(h)
	next, s := successor(t, h)
	next.expectTakeover(many)
	size, _ := s.Workers()
	require.LessOrEqual(t, size, 8)
	last, _ := successor(t, h)
	last.getattr()
	require.NoError(t, last.expectReplies(1), "no pending requests remain for the next successor")
}

// A session that ends serves until the kernel has answered: it waits for what it wants to have written back.
func TestStopWaitsForWriteback(t *testing.T) {
	k, s, _, dir := startWithHelper(t, allFlags, "head -c 48 >$0/question; read x <$0/gate; head -c 8 $0/question; cat >/dev/null")
	require.NoError(t, unix.Mkfifo(dir+"/gate", 0o600))
	k.seek(k.hole("file"))
	require.Eventually(t, func() bool { return exists(dir, "question") }, time.Minute, time.Millisecond)
	stopped := make(chan struct{})
	go func() {
		s.Stop()
		close(stopped)
	}()
	select {
	case <-stopped:
		require.FailNow(t, "Stop returned while a writeback was pending")
	case <-time.After(100 * time.Millisecond):
	}
	k.getattr()
	require.NoError(t, k.expectReplies(1))
	require.NoError(t, os.WriteFile(dir+"/gate", []byte("\n"), 0))
	<-stopped
}

// Where the process that asks dies, another one does.
func TestNotifierHelperIsRestarted(t *testing.T) {
	k, _, _, dir := startWithHelper(t, allFlags, `if mkdir $0/first; then head -c 48 >/dev/null; exit; fi
		head -c 48 >$0/question; : >$0/second; head -c 8 $0/question; cat >/dev/null`)
	k.seek(k.hole("file"))
	errno, _ := k.readReply()
	require.Equal(t, unix.ENXIO, errno, "there is no data")
	require.True(t, exists(dir, "second"), "a second helper sent the notification")
}

// A write into the page that a file ends in waits for the kernel, however long the asker takes to start.
func TestWriteWaitsForSlowNotifierHelper(t *testing.T) {
	k, _, _, dir := startWithHelper(t, allFlags, `read x <$0/gate; : >$0/started
		while head -c 48 >$0/question && test -s $0/question; do head -c 8 $0/question; done`)
	require.NoError(t, unix.Mkfifo(dir+"/gate", 0o600))
	node := k.mknod("file")
	k.write(node, make([]byte, 3000))
	require.NoError(t, k.expectReplies(1))
	k.read(node, 4096)
	k.send(16, node, [2]uint64{1: 4000}, [2]uint32{1}, uint64(0), uint64(0), []byte("x")) // WRITE
	const pastTheLimit = 1500 * time.Millisecond
	time.AfterFunc(pastTheLimit, func() { _ = os.WriteFile(dir+"/gate", []byte("\n"), 0) })
	require.NoError(t, k.expectReplies(1))
	require.True(t, exists(dir, "started"), "the write completed without waiting for the helper")
}
