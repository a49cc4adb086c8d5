package session_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/telemetry"
)

// steppedLog is a log in which the test decides the result of each Wait.
type steppedLog struct {
	memory
	waits chan chan<- error // nil while Wait succeeds immediately
}

func (l *steppedLog) Wait(context.Context, record.Seq) (telemetry.SpanRef, error) {
	if l.waits == nil {
		return telemetry.SpanRef{}, nil
	}
	result := make(chan error)
	l.waits <- result
	return telemetry.SpanRef{}, <-result
}

// nextWait returns the channel that ends the next call of Wait.
func (l *steppedLog) nextWait(t *testing.T) chan<- error {
	t.Helper()
	select {
	case result := <-l.waits:
		return result
	case <-time.After(20 * time.Second):
		require.FailNow(t, "no request waits for a commit")
		return nil
	}
}

// startSyncWrites starts a session with SyncWrites, and returns the inode number of an empty file.
func startSyncWrites(t *testing.T) (*kernel, *steppedLog, uint64) {
	log := &steppedLog{}
	k, cfg, fs := connectTo(t, log)
	cfg.SyncWrites, log.waits = true, make(chan chan<- error)
	k.init(allFlags)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, unix.Close(k.fd))
		<-s.Done()
		fs.Close()
	})
	require.NoError(t, k.expectReplies(1))
	k.send(8, 1, [4]uint32{syscall.S_IFREG | 0o644}, "file")
	log.nextWait(t) <- nil
	errno, entry := k.readReply()
	require.Zero(t, errno)
	return k, log, binary.LittleEndian.Uint64(entry)
}

// TestSyncWritesWaitForTheirCommits blocks more writes than there are workers. Other requests must
// still be served, and each write must get its own reply after its commit.
func TestSyncWritesWaitForTheirCommits(t *testing.T) {
	k, log, file := startSyncWrites(t)
	var commits []chan<- error
	for n := range 30 {
		k.write(file, make([]byte, n+1))
		commits = append(commits, log.nextWait(t))
	}
	k.getattr()
	require.Equal(t, k.unique, binary.LittleEndian.Uint64(k.reply()[8:]), "a write returned before its commit")
	for n, commit := range commits {
		commit <- nil
		errno, out := k.readReply()
		require.Zero(t, errno)
		require.EqualValues(t, n+1, binary.LittleEndian.Uint32(out))
	}
}

func TestSyncWriteWhoseCommitFails(t *testing.T) {
	k, log, file := startSyncWrites(t)
	k.write(file, []byte("retried"))
	log.nextWait(t) <- syscall.ENOSPC
	log.nextWait(t) <- nil
	require.NoError(t, k.expectReplies(1))

	k.write(file, []byte("failed"))
	log.nextWait(t) <- errors.New("the replica has stopped")
	require.ErrorIs(t, k.expectReplies(1), syscall.EIO)
}

// TestRestartErrorGetsNoReply checks that the application sees a pause instead of EIO if the replica
// only needs a restart.
func TestRestartErrorGetsNoReply(t *testing.T) {
	restart := errors.New("the replica must restart")
	requireNoReply(t, fmt.Errorf("wait: %w", restart), func(cfg *session.Config) { cfg.RestartError = restart })
}

func TestAFailedDiskGetsNoReply(t *testing.T) {
	for _, err := range []error{unix.EROFS, errors.New("sync failed")} {
		requireNoReply(t, err, func(cfg *session.Config) { cfg.DiskFailed = func() bool { return true } })
	}
}

// requireNoReply checks that an fsync that fails with the given error is left to the successor.
func requireNoReply(t *testing.T, failure error, configure func(*session.Config)) {
	log := &steppedLog{}
	k, cfg, fs := connectTo(t, log)
	defer fs.Close()
	defer unix.Close(k.fd)
	log.waits = make(chan chan<- error)
	configure(&cfg)
	k.init(allFlags)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	require.NoError(t, k.expectReplies(1))

	k.fsync()
	log.nextWait(t) <- failure
	s.Stop() // returns once the request has been handled
	replies, err := unix.Poll([]unix.PollFd{{Fd: int32(k.fd), Events: unix.POLLIN}}, 0)
	require.NoError(t, err)
	require.Zero(t, replies)
}
