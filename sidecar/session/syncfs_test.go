package session_test

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/sidecar/session"
)

func (k *kernel) syncfs() { k.send(50, 1, uint64(0)) }

// startStepped starts a session whose commits the test ends.
func startStepped(t *testing.T, configure func(*session.Config)) (*kernel, *steppedLog) {
	log := &steppedLog{}
	k, cfg, fs := connectTo(t, log)
	log.waits = make(chan chan<- error)
	configure(&cfg)
	k.init(allFlags)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, unix.Close(k.fd))
		<-s.Done()
		fs.Close()
	})
	require.NoError(t, k.expectReplies(1))
	return k, log
}

func TestSyncfsReportsItsCommit(t *testing.T) {
	k, log := startStepped(t, func(*session.Config) {})
	k.mkdir("unsynced")
	k.syncfs()
	log.nextWait(t) <- nil
	require.NoError(t, k.expectReplies(1))
	k.syncfs()
	log.nextWait(t) <- errors.New("the replica has stopped")
	require.ErrorIs(t, k.expectReplies(1), syscall.EIO)
}

func TestSyncfsTimesOutOnce(t *testing.T) {
	k, log := startStepped(t, func(cfg *session.Config) { cfg.SyncfsTimeout = 200 * time.Millisecond })
	k.syncfs()
	stuck := log.nextWait(t)
	require.ErrorIs(t, k.expectReplies(1), syscall.EIO)
	k.syncfs()
	require.ErrorIs(t, k.expectReplies(1), syscall.EIO)
	select {
	case <-log.waits:
		require.FailNow(t, "the second call has waited for a volume that is known to be stuck")
	default:
	}

	stuck <- nil
	go func() {
		for {
			select {
			case commit := <-log.waits:
				commit <- nil
			case <-t.Context().Done():
				return
			}
		}
	}()
	require.Eventually(t, func() bool { k.syncfs(); return k.expectReplies(1) == nil }, time.Minute, time.Millisecond)
}

func TestChangesWaitWhereSyncfsDoesNotArrive(t *testing.T) {
	k, log := startStepped(t, func(cfg *session.Config) { cfg.Syncfs = false })
	k.chmod()
	log.nextWait(t) <- nil
	require.NoError(t, k.expectReplies(1))
}

func TestSyncfsReportsALostWriteback(t *testing.T) {
	k, cfg, fs := connect(t)
	k.serve(cfg, fs)
	k.sendWrite(k.mknod("file"), cachefs.MaxFileSize, "data", fuse.WRITE_CACHE, 0)
	errno, _ := k.replyAfterNotifications()
	require.NotZero(t, errno)
	errno, _ = k.request(50, 1, uint64(0))
	require.Equal(t, syscall.EIO, errno)
}
