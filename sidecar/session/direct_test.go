package session_test

import (
	"encoding/binary"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/sidecar/session"
)

const block = 4096

// writeDirect sends a WRITE of zeros, as the kernel does for a file with O_DIRECT and openFlags.
func (k *kernel) writeDirect(node, offset uint64, size, openFlags uint32) {
	k.send(16, node, [2]uint64{1: offset}, [2]uint32{size, fuse.WRITE_LOCKOWNER}, uint64(1),
		[2]uint32{syscall.O_DIRECT | openFlags}, make([]byte, size))
}

// replyAfterNotifications returns the errno of the next reply, and how many notifications precede it.
func (k *kernel) replyAfterNotifications() (errno syscall.Errno, notifications int) {
	for ; ; notifications++ {
		if b := k.reply(); binary.LittleEndian.Uint64(b[8:]) != 0 {
			return syscall.Errno(-int32(binary.LittleEndian.Uint32(b[4:]))), notifications
		}
	}
}

// serve starts a session, and returns the flags of its INIT reply.
func (k *kernel) serve(cfg session.Config, fs *cachefs.FS) uint32 {
	k.init(allFlags)
	s, err := session.Start(cfg, fs)
	require.NoError(k.t, err)
	k.t.Cleanup(func() {
		require.NoError(k.t, unix.Close(k.fd))
		<-s.Done()
		fs.Close()
	})
	errno, reply := k.readReply()
	require.Zero(k.t, errno)
	return binary.LittleEndian.Uint32(reply[12:])
}

func TestAsyncDirectIOIsNegotiated(t *testing.T) {
	for concurrent, want := range map[bool]uint32{true: fuse.CAP_ASYNC_DIO, false: 0} {
		k, cfg, fs := connect(t)
		cfg.ConcurrentDirectIO = concurrent
		require.Equal(t, want, k.serve(cfg, fs)&fuse.CAP_ASYNC_DIO)

		// A successor with the other setting must still take over.
		h := cfg.Connection.(*holder)
		next, cfg, fs := connect(t)
		cfg.Init, cfg.Reply, cfg.ConcurrentDirectIO = h.init, h.reply, !concurrent
		s, err := session.Start(cfg, fs)
		require.NoError(t, err)
		require.NoError(t, unix.Close(next.fd))
		<-s.Done()
		fs.Close()
	}
}

// TestDirectWriteWithDSyncWaits checks that the reply waits for a commit, because the kernel sends
// no FSYNC after an asynchronous write. It also checks that the cached attributes are invalidated.
func TestDirectWriteWithDSyncWaits(t *testing.T) {
	log := &steppedLog{}
	k, cfg, fs := connectTo(t, log)
	cfg.ConcurrentDirectIO, log.waits = true, make(chan chan<- error)
	k.serve(cfg, fs)
	file := k.mknod("file")

	k.writeDirect(file, 0, block, 0)
	errno, notifications := k.replyAfterNotifications()
	require.Zero(t, errno)
	require.Equal(t, 1, notifications)

	k.writeDirect(file, 0, block, syscall.O_DSYNC)
	log.nextWait(t) <- syscall.EIO
	errno, _ = k.replyAfterNotifications()
	require.Equal(t, syscall.EIO, errno)
}

// TestDirectWriteIsNeverShort checks that a write across the size limit fails as a whole. The kernel
// would report a short write as EIO.
func TestDirectWriteIsNeverShort(t *testing.T) {
	k, cfg, fs := connect(t)
	cfg.ConcurrentDirectIO = true
	k.serve(cfg, fs)
	file := k.mknod("file")
	k.writeDirect(file, cachefs.MaxFileSize-block, 2*block, 0)
	errno, _ := k.replyAfterNotifications()
	require.Equal(t, syscall.EFBIG, errno)

	errno, _ = k.request(43, file, [3]uint64{2: fs.Statfs().Avail - block}, [2]uint32{}) // FALLOCATE
	require.Zero(t, errno)
	other := k.mknod("other")
	k.writeDirect(other, 0, 2*block, 0)
	errno, _ = k.replyAfterNotifications()
	require.Equal(t, syscall.ENOSPC, errno)
	k.writeDirect(other, 0, block, 0)
	errno, _ = k.replyAfterNotifications()
	require.Zero(t, errno)
}

// TestDirectWriteDropsCachedPages checks that the page cache is invalidated before the reply, but
// only once after each buffered read of the written range.
func TestDirectWriteDropsCachedPages(t *testing.T) {
	k, _, _, dir := startWithHelper(t, allFlags, `: >$0/asked
		while head -c 48 >$0/question && test -s $0/question; do
			cat $0/question >>$0/asked; head -c 8 $0/question; done`)
	file := k.mknod("file")
	// invalidations makes a write, and returns how many page invalidations the file has had so far.
	invalidations := func(offset uint64) (n int) {
		k.writeDirect(file, offset, block, 0)
		errno, _ := k.replyAfterNotifications()
		require.Zero(t, errno)
		for asked, _ := os.ReadFile(dir + "/asked"); len(asked) >= 48; asked = asked[48:] {
			if binary.LittleEndian.Uint64(asked[24:]) == file {
				n++
			}
		}
		return n
	}
	require.Zero(t, invalidations(0))
	k.read(file, block)
	require.Zero(t, invalidations(block))
	require.Equal(t, 1, invalidations(0))
	require.Equal(t, 1, invalidations(0))
	// The helper reopens its file after each response, which must not race with the cleanup.
	require.Eventually(t, func() bool {
		info, err := os.Stat(dir + "/question")
		return err == nil && info.Size() == 0
	}, time.Minute, time.Millisecond)
}
