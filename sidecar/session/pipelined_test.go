package session_test

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/telemetry"
)

// ownerLog is the log of a remote mount's owner. It can pause changes before or after their execution.
type ownerLog struct {
	memory
	admission, commit sync.RWMutex
	newest, accepted  atomic.Uint64
	full              atomic.Bool
}

func (l *ownerLog) Answers(uint64) map[uint64][]byte { return nil }
func (l *ownerLog) AnswerSession() uint64            { return 0 }

func (l *ownerLog) Admit() error {
	l.admission.RLock()
	defer l.admission.RUnlock()
	if l.full.Load() {
		return syscall.ENOSPC
	}
	return nil
}

func (l *ownerLog) Append(r *record.Record, _ telemetry.SpanRef) error {
	l.newest.Store(uint64(r.Name.Seq))
	return nil
}

func (l *ownerLog) Wait(_ context.Context, seq record.Seq) (telemetry.SpanRef, error) {
	if uint64(seq) > l.accepted.Load() {
		l.commit.RLock()
		defer l.commit.RUnlock()
		l.accepted.Store(l.newest.Load())
	}
	return telemetry.SpanRef{}, nil
}

type pipeConn struct{ net.Conn }

func (c pipeConn) Write(parts ...[]byte) error {
	_, err := c.Conn.Write(slices.Concat(parts...))
	return err
}

// remoteMount is a remote mount and its owner. A sole client has pipelined writes.
type remoteMount struct {
	*kernel
	sole    bool // otherwise, the volume is shared
	log     ownerLog
	owner   *cachefs.FS
	server  *remote.Server
	cfg     session.Config
	session *session.Session
	file    uint64 // has one block
}

func startSole(t *testing.T, size uint64) *remoteMount { return startRemote(t, size, true) }

func startRemote(t *testing.T, size uint64, sole bool) *remoteMount {
	m := &remoteMount{sole: sole}
	m.connect(t)
	var err error
	m.owner, err = cachefs.Open(t.Context(), cachefs.Config{Log: &m.log, State: &m.log, Epoch: 1, Incarnation: 1, Size: size,
		Session: cachefs.SharedSession, SoleClient: sole, Now: time.Now, Logger: m.cfg.Logger}, true)
	require.NoError(t, err)
	t.Cleanup(m.owner.Close)
	metrics, _ := remote.NewMetrics().Own("v")
	m.server = remote.NewServer(t.Context(), remote.ServerConfig{FS: m.owner, Sole: sole, Metrics: metrics, Logger: m.cfg.Logger,
		Confirm: func(context.Context) error { return nil }, Standing: func(string) remote.Standing { return remote.Listed }})
	m.cfg.PipelineWrites = sole
	m.init(allFlags)
	m.start()
	require.NoError(t, m.expectReplies(1))
	m.file = m.mknod("file")
	m.writeBlock(0) // its reply reports the free space
	require.NoError(t, m.expectReplies(1))
	m.session.KeepSpaceReport()
	return m
}

func (m *remoteMount) connect(t *testing.T) {
	k, cfg, unused := connect(t)
	unused.Close()
	m.kernel, m.cfg = k, cfg
	t.Cleanup(func() { require.NoError(t, unix.Close(k.fd)) })
}

func (m *remoteMount) start() {
	ctx := m.t.Context()
	dial := func(context.Context, string) (remote.Conn, error) {
		client, server := net.Pipe()
		go func() {
			if hello, err := remote.ReadHello(pipeConn{server}); err == nil {
				m.server.Serve(ctx, hello, func() error { return nil })
			}
		}()
		return pipeConn{client}, nil
	}
	client := remote.NewClient(remote.ClientConfig{Volume: "v", Pod: "p", Session: 7, New: m.cfg.Init == nil,
		Sole: m.sole, Addresses: func() []string { return []string{"owner"} }, Dial: dial, Metrics: remote.NewMetrics(), Logger: m.cfg.Logger})
	if m.t.Cleanup(client.Close); m.sole {
		m.cfg.Sole = remote.NewMount(client)
	} else {
		m.cfg.Remote = client
	}
	var err error
	m.session, err = session.Start(m.cfg, nil)
	require.NoError(m.t, err)
}

func (m *remoteMount) writeBlock(off uint64) {
	m.send(16, m.file, [2]uint64{1: off}, [2]uint32{record.BlockSize}, [2]uint64{}, coldContent(6)[:record.BlockSize])
}

// writeBehind writes a block to each of the next n chunks, which must not wait for the owner.
func (m *remoteMount) writeBehind(n uint64) {
	m.t.Helper()
	for i := range n {
		m.writeBlock((i + 1) * record.ChunkSize)
		require.NoError(m.t, m.expectReplies(1))
	}
}

func (m *remoteMount) requireSilence() {
	m.t.Helper()
	replies, _ := unix.Poll([]unix.PollFd{{Fd: int32(m.fd), Events: unix.POLLIN}}, 50)
	require.LessOrEqual(m.t, replies, 0) // a signal gives -1
}

func (m *remoteMount) blocksAtOwner() uint64 {
	a, _ := m.owner.Attr(meta.Ino(m.file))
	return a.Blocks
}

func TestPipelinedWritesShareOneRoundTrip(t *testing.T) {
	m := startSole(t, 1<<30)
	other := m.mknod("other")
	m.log.commit.Lock()
	m.writeBehind(32)
	require.Eventually(t, func() bool { return m.blocksAtOwner() == 33 }, 20*time.Second, time.Millisecond)
	require.Empty(t, m.read(other, 10), "a read does not wait for the commit")
	m.fsync()
	m.chmod()
	m.requireSilence()
	root, _ := m.owner.Attr(meta.Root)
	require.EqualValues(t, 0o777, root.Mode&0o777, "a change has overtaken the writes")
	m.log.commit.Unlock()
	require.NoError(t, m.expectReplies(2))
}

func TestRequestsObservePipelinedWrites(t *testing.T) {
	const size = record.ChunkSize + record.BlockSize
	le := binary.LittleEndian
	for name, c := range map[string]struct {
		send   func(*remoteMount)
		result func([]byte) uint64
		want   uint64
	}{
		"read":   {func(m *remoteMount) { m.sendRead(m.file, record.ChunkSize, 1) }, func(b []byte) uint64 { return uint64(b[0]) }, 7},
		"hole":   {func(m *remoteMount) { m.sendRead(m.file, 8192, 5) }, func(b []byte) uint64 { return uint64(len(b)) }, 5},
		"stat":   {func(m *remoteMount) { m.send(3, m.file, [4]uint32{}) }, func(b []byte) uint64 { return le.Uint64(b[24:]) }, size},
		"lookup": {func(m *remoteMount) { m.send(1, 1, "file") }, func(b []byte) uint64 { return le.Uint64(b[48:]) }, size},
	} {
		t.Run(name, func(t *testing.T) {
			m := startSole(t, 1<<30)
			m.log.admission.Lock()
			m.writeBehind(1)
			require.Equal(t, []byte{7}, m.read(m.file, 1), "a read of other bytes does not wait")
			c.send(m)
			m.requireSilence()
			m.log.admission.Unlock()
			_, body := m.readReply()
			require.Equal(t, c.want, c.result(body))
		})
	}
}

func TestWritesToANearlyFullVolumeAreNotPipelined(t *testing.T) {
	m := startSole(t, 8<<20)
	m.log.full.Store(true)
	m.writeBlock(0)
	errno, _ := m.replyAfterNotifications()
	require.Equal(t, syscall.ENOSPC, errno)
	require.Zero(t, m.fsyncResult())
}

// restart replaces the session by one without pipelined writes, after its client has been closed.
func (m *remoteMount) restart() {
	m.session.Stop()
	h, unique := m.cfg.Connection.(*holder), m.unique
	m.connect(m.t)
	m.cfg.Init, m.cfg.Reply, m.cfg.Requests, m.unique = h.init, h.reply, h.requests, unique
	m.start()
}

func (m *remoteMount) fsyncResult() syscall.Errno {
	m.fsync()
	errno, _ := m.replyAfterNotifications()
	return errno
}

func TestALostWriteFailsEveryLaterFsync(t *testing.T) {
	m := startSole(t, 1<<30)
	m.log.admission.Lock()
	m.writeBehind(1)
	m.log.full.Store(true)
	m.log.admission.Unlock()
	require.Equal(t, syscall.EIO, m.fsyncResult())
	m.log.full.Store(false)
	m.restart()
	require.Equal(t, syscall.EIO, m.fsyncResult())
	m.chmod()
	require.ErrorIs(t, m.expectReplies(1), syscall.EIO)
	require.Equal(t, []byte{7}, m.read(m.file, 1))
}

func TestPipelinedWritesSurviveTheirSidecar(t *testing.T) {
	m := startSole(t, 1<<30)
	before := m.log.newest.Load()
	m.log.admission.Lock()
	m.writeBehind(8)
	m.cfg.Sole.Close()
	m.restart()
	m.log.admission.Unlock()
	require.Zero(t, m.fsyncResult())
	require.EqualValues(t, 9, m.blocksAtOwner())
	require.Equal(t, before+8, m.log.newest.Load(), "each write takes effect once")
}

func TestStopWaitsForPipelinedWrites(t *testing.T) {
	m := startSole(t, 1<<30)
	m.log.admission.Lock()
	m.writeBehind(8)
	time.AfterFunc(50*time.Millisecond, m.log.admission.Unlock)
	m.session.Stop()
	require.EqualValues(t, 9, m.blocksAtOwner())
}

func TestCloseWaitsForPipelinedWrites(t *testing.T) {
	const opFlush = 25
	m := startSole(t, 1<<30)
	other := m.mknod("other")
	m.log.commit.Lock()
	m.writeBehind(1)
	m.send(opFlush, other, [3]uint64{})
	require.NoError(t, m.expectReplies(1))
	m.send(opFlush, m.file, [3]uint64{})
	m.requireSilence()
	m.log.commit.Unlock()
	require.NoError(t, m.expectReplies(1))
}
