package session_test

import (
	"encoding/binary"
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

// hole creates a sparse file, in which the kernel could hold dirty pages that the file system has
// not seen.
func (k *kernel) hole(name string) uint64 {
	k.t.Helper()
	node := k.mknod(name)
	errno, _ := k.request(4, node, [22]uint32{0: 1 << 3, 4: 1 << 20}) // SETATTR with a new size
	require.Zero(k.t, errno)
	return node
}

// seek sends SEEK_DATA from offset 0. The session defers this request until writeback is done.
func (k *kernel) seek(node uint64) { k.send(46, node, [2]uint64{}, [2]uint32{unix.SEEK_DATA}) }

// startWithHelper starts a session whose notifier helper is the given shell script. The script gets
// a scratch directory as $0.
func startWithHelper(t *testing.T, flags uint64, command string) (*kernel, *session.Session, *holder, string) {
	t.Helper()
	k, cfg, fs := connect(t)
	dir := t.TempDir()
	cfg.Helper, cfg.ConcurrentDirectIO = session.NewHelper([]string{"/bin/sh", "-c", command, dir}), true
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

// TestSuccessorFindsDeferredRequests checks that a successor replies exactly once to each request
// that a crashed process had deferred, without tying up a worker for each.
func TestSuccessorFindsDeferredRequests(t *testing.T) {
	const many = 50
	k, _, h, dir := startWithHelper(t, allFlags&^fuse.CAP_HAS_RESEND, "cat >$0/questions") // the helper never responds
	for n := range many {
		k.seek(k.hole(strconv.Itoa(n)))
		k.getattr()
		require.NoError(t, k.expectReplies(1))
	}
	require.Eventually(t, func() bool { // a request is fully deferred once its notification is sent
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

// TestStopWaitsForWriteback checks that a stopping session keeps serving until pending
// notifications complete, because the kernel needs the session for the writeback.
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

// TestNotifierHelperIsRestarted checks that a new helper process sends the notification if the
// first one exits.
func TestNotifierHelperIsRestarted(t *testing.T) {
	k, _, _, dir := startWithHelper(t, allFlags, `if mkdir $0/first; then head -c 48 >/dev/null; exit; fi
		head -c 48 >$0/question; : >$0/second; head -c 8 $0/question; cat >/dev/null`)
	k.seek(k.hole("file"))
	errno, _ := k.readReply()
	require.Equal(t, unix.ENXIO, errno, "there is no data")
	require.True(t, exists(dir, "second"), "a second helper sent the notification")
}

// gatedHelper is a helper that processes notifications only after a line is written to $0/gate. It
// appends them to $0/asked.
const gatedHelper = `read x <$0/gate
	while head -c 48 >$0/question && test -s $0/question; do cat $0/question >>$0/asked; head -c 8 $0/question; done`

// TestStatWaitsForAGrowingFile checks that only the first stat after a growth waits for the inode
// lock, however long the helper takes to start, and that lseek, which holds the lock, does not wait.
func TestStatWaitsForAGrowingFile(t *testing.T) {
	const fromLseek, invalidateEntry = 1, 3
	k, _, _, dir := startWithHelper(t, allFlags, gatedHelper)
	require.NoError(t, unix.Mkfifo(dir+"/gate", 0o600))
	lockWaits := func(node uint64, flags uint32) (n int) {
		errno, _ := k.request(3, node, [4]uint32{flags}) // GETATTR
		require.Zero(t, errno)
		for asked, _ := os.ReadFile(dir + "/asked"); len(asked) >= 48; asked = asked[48:] {
			if binary.LittleEndian.Uint32(asked[12:]) == invalidateEntry {
				n++
			}
		}
		return n
	}
	node := k.mknod("file")
	require.Zero(t, lockWaits(node, 0))
	errno, _ := k.request(43, node, [4]uint64{2: 5000}) // FALLOCATE
	require.Zero(t, errno)
	require.Zero(t, lockWaits(node, fromLseek))
	time.AfterFunc(500*time.Millisecond, func() { _ = os.WriteFile(dir+"/gate", []byte("\n"), 0) })
	require.Equal(t, 1, lockWaits(node, 0))
	// A wait that timed out on a busy machine is repeated, so poll until one is not.
	waits := 1
	require.Eventually(t, func() bool {
		before := waits
		waits = lockWaits(node, 0)
		return waits == before
	}, time.Minute, time.Millisecond)
	// The helper reopens its file after each response, which must not race with the cleanup.
	require.Eventually(t, func() bool {
		info, err := os.Stat(dir + "/question")
		return err == nil && info.Size() == 0
	}, time.Minute, time.Millisecond)
}

// TestWriteAfterAGapDoesNotWait checks that a write just past the end of a file needs no
// notification. The kernel may have locked the last page for that write.
func TestWriteAfterAGapDoesNotWait(t *testing.T) {
	k, _, _, dir := startWithHelper(t, allFlags, ": >$0/started; cat >/dev/null")
	node := k.mknod("file")
	k.write(node, make([]byte, 3000))
	require.NoError(t, k.expectReplies(1))
	k.read(node, 4096)
	k.send(16, node, [2]uint64{1: 4000}, [2]uint32{1}, uint64(0), uint64(0), []byte("x")) // WRITE
	require.NoError(t, k.expectReplies(1))
	require.False(t, exists(dir, "started"))
}

// TestSeekWaitsForCopiedPages has a kernel before 6.16 deliver a writeback after the sidecar has
// dropped its page.
func TestSeekWaitsForCopiedPages(t *testing.T) {
	const notifyRetrieve, opNotifyReply = 5, 41
	le := binary.LittleEndian
	k, cfg, fs := connect(t)
	k.send(26, 0, [16]uint32{7, 37, 1 << 20, 1<<32 - 1})
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, unix.Close(k.fd))
		<-s.Done()
		fs.Close()
	})
	require.NoError(t, k.expectReplies(1))
	file := k.hole("file")

	k.seek(file)
	message := k.reply()
	for ; le.Uint32(message[4:]) != notifyRetrieve; message = k.reply() {
		require.Zero(t, le.Uint64(message[8:]), "the seek has not waited")
	}
	k.sendWrite(file, 0, "data", fuse.WRITE_CACHE, 0)
	k.requireSuccess()
	k.unique = le.Uint64(message[16:]) - 2 // send adds 2
	k.send(opNotifyReply, file, [5]uint64{})
	k.requireSuccess()
}
