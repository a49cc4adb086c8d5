package session_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/sidecar/session"
)

// crashWithPending simulates a process that died after reading the given requests. It returns the
// holder, whose request file contains them.
func crashWithPending(t *testing.T, requests func(k *kernel)) *holder {
	t.Helper()
	log := &gatedLog{}
	log.shut()()
	k, cfg, fs := connectTo(t, log)
	t.Cleanup(fs.Close)
	k.init(allFlags &^ fuse.CAP_HAS_RESEND)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	require.NoError(t, k.expectReplies(1))
	k.getattr()
	require.NoError(t, k.expectReplies(1))
	open := log.shut()
	t.Cleanup(func() {
		require.NoError(t, unix.Close(k.fd))
		open()
		<-s.Done()
	})
	requests(k)
	k.getattr()
	require.NoError(t, k.expectReplies(1))
	h := cfg.Connection.(*holder)
	k.waitIdle(h)
	return h
}

// waitIdle waits until the session has read every request and has removed the completed ones from
// the request file.
func (k *kernel) waitIdle(h *holder) {
	k.t.Helper()
	require.Eventually(k.t, func() bool {
		if n, err := unix.IoctlGetInt(k.fd, unix.SIOCOUTQ); err != nil || n > 0 {
			return false
		}
		info, err := h.requests.Stat()
		require.NoError(k.t, err)
		for at := int64(4096); at < info.Size(); at += 1<<20 + 4096 {
			var head [16]byte
			_, err := h.requests.ReadAt(head[:], at)
			require.NoError(k.t, err)
			if slices.Contains(k.replied, binary.LittleEndian.Uint64(head[8:])) {
				return false
			}
		}
		return true
	}, time.Minute, time.Millisecond)
}

// successor starts a session that takes over the connection using the holder's state.
func successor(t *testing.T, h *holder) (*kernel, *session.Session) {
	t.Helper()
	k, cfg, fs := connect(t)
	cfg.Init, cfg.Reply, cfg.Requests = h.init, h.reply, h.requests
	cfg.Connection = h
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, unix.Close(k.fd))
		<-s.Done()
		fs.Close()
	})
	return k, s
}

// expectTakeover reads the output of a successor that finds n pending requests. For each request,
// it expects a probe (a reply to the request's INTERRUPT) and later the real reply. Messages for
// different requests may come in any order. It returns the errno of each reply.
func (k *kernel) expectTakeover(n int) map[uint64]unix.Errno {
	k.t.Helper()
	asked, expectReplies := map[uint64]bool{}, map[uint64]unix.Errno{}
	for range 2 * n {
		b := k.reply()
		errno, unique := unix.Errno(-int32(binary.LittleEndian.Uint32(b[4:]))), binary.LittleEndian.Uint64(b[8:])
		if request := unique &^ 1; unique != request {
			require.Len(k.t, b, 16)
			require.Zero(k.t, errno)
			require.False(k.t, asked[request], "request %d was probed twice", request)
			asked[request] = true
			continue
		}
		require.True(k.t, asked[unique], "request %d got a reply without being probed", unique)
		require.NotContains(k.t, expectReplies, unique)
		expectReplies[unique] = errno
	}
	require.Len(k.t, expectReplies, n)
	return expectReplies
}

// TestSuccessorFindsRequests simulates a kernel before 6.9, which cannot resend requests. The
// successor must reply exactly once to each pending request, and not to completed ones.
func TestSuccessorFindsRequests(t *testing.T) {
	h := crashWithPending(t, func(k *kernel) {
		k.send(9, 1, uint32(0o755), uint32(0), "a directory")
		k.fsync()
		k.chmod()
	})
	require.True(t, session.CanTakeOver(h.reply, h.requests))
	require.False(t, session.CanTakeOver(h.reply, nil))
	next, _ := successor(t, h)
	require.Equal(t, map[uint64]unix.Errno{6: 0, 8: 0, 10: 0}, next.expectTakeover(3))
	next.getattr()
	require.NoError(t, next.expectReplies(1))

	last, _ := successor(t, h)
	last.getattr()
	require.NoError(t, last.expectReplies(1), "no pending requests remain for the next successor")
}

// TestSuccessorFindsManyRequests checks a takeover with hundreds of requests that were waiting for
// the log.
func TestSuccessorFindsManyRequests(t *testing.T) {
	const many = 100
	next, _ := successor(t, crashWithPending(t, func(k *kernel) {
		for range many {
			k.fsync()
			k.chmod()
		}
	}))
	for unique, errno := range next.expectTakeover(2 * many) {
		require.Zero(t, errno, unique)
	}
}

// TestHolderKeepsNoRequests checks that a session works with an old holder that rejects the request
// file, although no successor can then take over.
func TestHolderKeepsNoRequests(t *testing.T) {
	k, cfg, fs := connect(t)
	defer fs.Close()
	h := &holder{refuses: errors.New(`unknown op "requests"`)}
	cfg.Connection = h
	k.init(allFlags &^ fuse.CAP_HAS_RESEND)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	require.NoError(t, k.expectReplies(1))
	k.getattr()
	require.NoError(t, k.expectReplies(1))
	require.False(t, session.CanTakeOver(h.reply, h.requests))
	require.NoError(t, unix.Close(k.fd))
	<-s.Done()
}

// TestRequestsFile checks the header and slot layout of the request file, which must stay
// compatible across versions (FORMAT.md).
func TestRequestsFile(t *testing.T) {
	var sent []byte
	h := crashWithPending(t, func(k *kernel) {
		k.fsync()
		sent = binary.LittleEndian.AppendUint64([]byte("\x38\x00\x00\x00\x14\x00\x00\x00"), k.unique)
	})
	content := make([]byte, 4096+2*(1<<20+4096))
	_, err := h.requests.ReadAt(content, 0)
	require.NoError(t, err)
	require.Equal(t, "RMRREQS1\x00\x10\x10\x00", string(content[:12]))
	require.Equal(t, make([]byte, 4084), content[12:4096])
	first, second := content[4096:], content[4096+1<<20+4096:]
	require.True(t, bytes.HasPrefix(first, sent) != bytes.HasPrefix(second, sent), "%x %x", first[:16], second[:16])

	other, err := os.Create(t.TempDir() + "/other")
	require.NoError(t, err)
	defer other.Close()
	_, err = other.WriteString("RMRREQS2, and so on")
	require.NoError(t, err)
	require.False(t, session.CanTakeOver(h.reply, other), "request file of a later version")
}
