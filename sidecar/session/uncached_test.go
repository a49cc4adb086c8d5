package session_test

import (
	"encoding/binary"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/session"
)

// sendWrite sends a WRITE with the given flags of the request and of open(2).
func (k *kernel) sendWrite(node, offset uint64, data string, writeFlags, openFlags uint32) {
	k.send(16, node, [2]uint64{1: offset}, [2]uint32{uint32(len(data)), writeFlags}, uint64(1),
		[2]uint32{openFlags}, []byte(data))
}

func (k *kernel) requireSuccess() {
	k.t.Helper()
	errno, _ := k.replyAfterNotifications()
	require.Zero(k.t, errno)
}

func TestOnlyWritableFilesBypassTheCache(t *testing.T) {
	k, cfg, fs := connect(t)
	cfg.DirectWrites = true
	k.serve(cfg, fs)
	file := k.mknod("file")
	for mode, want := range map[uint32]uint32{
		syscall.O_RDONLY: 0, syscall.O_WRONLY: fuse.FOPEN_DIRECT_IO, syscall.O_RDWR: fuse.FOPEN_DIRECT_IO,
	} {
		errno, out := k.request(14, file, [2]uint32{mode})
		require.Zero(t, errno)
		require.Equal(t, want|fuse.FOPEN_KEEP_CACHE, binary.LittleEndian.Uint32(out[8:]))
	}
}

func TestUncachedWriteWithDSyncWaits(t *testing.T) {
	log := &steppedLog{}
	k, cfg, fs := connectTo(t, log)
	cfg.DirectWrites, log.waits = true, make(chan chan<- error)
	k.serve(cfg, fs)
	k.sendWrite(k.mknod("file"), 0, "data", fuse.WRITE_LOCKOWNER, syscall.O_DSYNC)
	log.nextWait(t) <- nil
	k.requireSuccess()
}

func TestUncachedWriteRemovesCapabilities(t *testing.T) {
	const name = "security.capability"
	k, cfg, fs := connect(t)
	cfg.DirectWrites = true
	k.serve(cfg, fs)
	file := k.mknod("file")
	for range 2 { // the first write must not exempt the second
		errno, _ := k.request(21, file, [4]uint32{1}, name, byte(1))
		require.Zero(t, errno)
		k.sendWrite(file, 0, "data", fuse.WRITE_LOCKOWNER, 0)
		k.requireSuccess()
		_, err := fs.GetXattr(meta.Ino(file), name)
		require.ErrorIs(t, err, syscall.ENODATA)
	}
}

// TestStalePageDoesNotUndoUncachedWrite writes back a page that was read before a write, while the
// write waits for the kernel to drop that page.
func TestStalePageDoesNotUndoUncachedWrite(t *testing.T) {
	k, cfg, fs := connect(t)
	dir := t.TempDir()
	// The helper responds at once to the notification that only waits for its start.
	cfg.DirectWrites, cfg.Helper = true, session.NewHelper([]string{"/bin/sh", "-c", `head -c 48 | head -c 8; head -c 48 >$0/asked
		until test -e $0/dropped; do sleep 0.01; done; head -c 8 $0/asked`, dir})
	k.serve(cfg, fs)
	file := k.mknod("file")
	k.sendWrite(file, 0, "old old", fuse.WRITE_LOCKOWNER, 0)
	k.requireSuccess()
	k.read(file, block)

	k.sendWrite(file, 0, "new", fuse.WRITE_LOCKOWNER, 0)
	require.Eventually(t, func() bool { return exists(dir, "asked") }, 20*time.Second, time.Millisecond)
	k.sendWrite(file, 0, "old map", fuse.WRITE_CACHE, 0)
	k.requireSuccess()
	require.NoError(t, os.WriteFile(dir+"/dropped", nil, 0o600))
	k.requireSuccess()

	got := make([]byte, block)
	n, err := fs.Read(&cachefs.Caller{}, meta.Ino(file), 0, got)
	require.NoError(t, err)
	require.Equal(t, "new map", string(got[:n]))
}
