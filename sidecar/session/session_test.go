package session_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/telemetry"
)

// memory is a no-op log with an empty state, so the file system exists only in its overlay.
type memory struct{ cachefs.State }

func (memory) Append(*record.Record, telemetry.SpanRef) error    { return nil }
func (memory) OnApplied(func([]*record.Record))                  {}
func (memory) Admit() error                                      { return nil }
func (memory) Room(int64) error                                  { return nil }
func (memory) Get([]byte) ([]byte, bool, error)                  { return nil, false, nil }
func (memory) Scan(_, _ []byte, _ func(k, v []byte) error) error { return nil }
func (memory) Answer(uint64, uint64) ([]byte, bool)              { return nil, false }
func (memory) Wait(context.Context, record.Seq) (telemetry.SpanRef, error) {
	return telemetry.SpanRef{}, nil
}

// holder is a fake session.Connection that records what the session stores.
type holder struct {
	init, reply []byte
	requests    *os.File
	refuses     error // if set, KeepRequests fails with this error
}

func (h *holder) KeepRequests(f *os.File) error {
	if h.refuses == nil {
		h.requests = f
	}
	return h.refuses
}

func (h *holder) StoreInit(init, reply []byte) error {
	h.init, h.reply = init, reply
	return nil
}
func (h *holder) Ready() error { return nil }
func (h *holder) Lost() error  { return nil }

// kernel simulates the kernel's end of a FUSE connection.
type kernel struct {
	t      *testing.T
	fd     int
	unique uint64

	replied []uint64 // unique IDs of the requests that got a reply
}

// connect creates a fake FUSE connection and a file system to serve on it.
func connect(t *testing.T) (*kernel, session.Config, *cachefs.FS) {
	t.Helper()
	return connectTo(t, memory{})
}

// volume combines the log and the state that cachefs needs.
type volume interface {
	cachefs.Log
	cachefs.State
}

func connectTo(t *testing.T, v volume) (*kernel, session.Config, *cachefs.FS) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	k := &kernel{t: t, fd: fds[0]}
	require.NoError(t, unix.SetsockoptTimeval(k.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 10}))
	source, _ := v.(cachefs.Source)
	fs, err := cachefs.Open(t.Context(), cachefs.Config{Log: v, State: v, Source: source, Epoch: 1, Incarnation: 1,
		Session: 1, NewSession: true, Size: 1 << 30, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	return k, session.Config{FD: fds[1], Connection: &holder{}, Volume: "v", Syncfs: true, Logger: slog.New(slog.DiscardHandler)}, fs
}

// request sends a request and returns the errno and body of its reply.
func (k *kernel) request(opcode uint32, node uint64, body ...any) (syscall.Errno, []byte) {
	k.t.Helper()
	k.send(opcode, node, body...)
	return k.readReply()
}

func (k *kernel) send(opcode uint32, node uint64, body ...any) {
	k.t.Helper()
	var b bytes.Buffer
	for _, v := range body {
		if s, ok := v.(string); ok {
			v = append([]byte(s), 0)
		}
		require.NoError(k.t, binary.Write(&b, binary.LittleEndian, v))
	}
	k.unique += 2
	var h bytes.Buffer
	require.NoError(k.t, binary.Write(&h, binary.LittleEndian, struct {
		Len, Opcode        uint32
		Unique, Node       uint64
		UID, GID, PID, Ext uint32
	}{uint32(40 + b.Len()), opcode, k.unique, node, 1, 1, 0, 0}))
	_, err := unix.Write(k.fd, append(h.Bytes(), b.Bytes()...))
	require.NoError(k.t, err)
}

func (k *kernel) readReply() (syscall.Errno, []byte) {
	k.t.Helper()
	b := k.reply()
	return syscall.Errno(-int32(binary.LittleEndian.Uint32(b[4:]))), b[16:]
}

// reply reads the next reply, including its header.
func (k *kernel) reply() []byte {
	k.t.Helper()
	buf := make([]byte, 1<<16)
	n, err := unix.Read(k.fd, buf)
	for errors.Is(err, unix.EINTR) { // with SO_RCVTIMEO, Go's preemption signal interrupts the read
		n, err = unix.Read(k.fd, buf)
	}
	require.NoError(k.t, err)
	require.GreaterOrEqual(k.t, n, 16)
	if unique := binary.LittleEndian.Uint64(buf[8:]); unique != 0 {
		k.replied = append(k.replied, unique)
	}
	return buf[:n]
}

const allFlags = 1<<64 - 1

// idMap is FUSE_ALLOW_IDMAP in flags2 of INIT and its reply.
const idMap = fuse.CAP_ALLOW_IDMAP >> 32

// init sends INIT.
func (k *kernel) init(flags uint64) {
	k.t.Helper()
	k.send(26, 0, struct{ Major, Minor, ReadAhead, Flags, Flags2 uint32 }{7, 45, 1 << 20, uint32(flags), uint32(flags >> 32)}, [11]uint32{})
}

var acl = meta.ACL{{Tag: meta.ACLUserObj, Perm: 7}, {Tag: meta.ACLUser, Perm: 7, ID: 5}, {Tag: meta.ACLGroupObj, Perm: 5}, {Tag: meta.ACLMask, Perm: 5},
	{Tag: meta.ACLOther, Perm: 1}}.Append(nil)

// setACL sends SETXATTR in the kernel's format for a connection with or without SETXATTR_EXT.
func (k *kernel) setACL(node uint64, extended bool) syscall.Errno {
	k.t.Helper()
	body := []any{uint32(len(acl)), uint32(0)}
	if extended {
		body = append(body, uint32(fuse.SETXATTR_ACL_KILL_SGID), uint32(0))
	}
	errno, _ := k.request(21, node, append(body, meta.XattrAccessACL, acl)...)
	return errno
}

// mkdir creates a directory and returns its inode number and mode.
func (k *kernel) mkdir(name string) (uint64, uint32) {
	k.t.Helper()
	errno, out := k.request(9, 1, uint32(0o2777), uint32(0o022), name)
	require.Zero(k.t, errno)
	return binary.LittleEndian.Uint64(out), binary.LittleEndian.Uint32(out[40+60:])
}

// TestSuccessorAdoptsFlags checks that a successor uses the flags of the first INIT reply, which
// the kernel keeps, even if it supports more. It must neither accept ACLs that the kernel would not
// enforce nor apply a umask twice.
func TestSuccessorAdoptsFlags(t *testing.T) {
	const news = fuse.CAP_POSIX_ACL | fuse.CAP_DONT_MASK | fuse.CAP_SETXATTR_EXT
	for _, c := range []struct {
		name    string
		offered uint64
		mode    uint32
		acl     syscall.Errno
	}{
		// Without DONT_MASK, the session assumes that the kernel has applied the umask.
		{"negotiated by a version without ACLs", allFlags &^ news, 0o2777, syscall.EOPNOTSUPP},
		{"negotiated by this version", allFlags, 0o2755, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			k, cfg, fs := connect(t)
			k.init(c.offered) // simulate an older version by offering fewer flags
			first, err := session.Start(cfg, fs)
			require.NoError(t, err)
			errno, reply := k.readReply()
			require.Zero(t, errno)
			require.Equal(t, c.offered&news, uint64(binary.LittleEndian.Uint32(reply[12:]))&news)
			h := cfg.Connection.(*holder)
			// The reply to the kernel enables ID-mapped mounts and SYNCFS. The stored reply must not,
			// or older versions could not take over.
			const unstored = idMap | 1<<(44-32)
			require.EqualValues(t, unstored, binary.LittleEndian.Uint32(reply[32:])&unstored)
			binary.LittleEndian.PutUint32(reply[32:], binary.LittleEndian.Uint32(reply[32:])&^unstored)
			const exportSupport = 1 << 4 // the same holds for file handles
			require.NotZero(t, reply[12]&exportSupport)
			reply[12] &^= exportSupport
			copy(reply[16:20], h.reply[32:]) // see TestMaxBackground
			require.True(t, bytes.HasSuffix(h.reply, reply))
			_, mode := k.mkdir("first")
			require.Equal(t, c.mode, mode&0o7777)

			// Start a successor with a stored INIT in which the kernel offers all flags.
			next, cfg2, fs2 := connect(t)
			init := bytes.Clone(h.init)
			binary.LittleEndian.PutUint32(init[40+12:], 1<<32-1)
			binary.LittleEndian.PutUint32(init[40+16:], 1<<32-1)
			cfg2.Init, cfg2.Reply = init, h.reply
			second, err := session.Start(cfg2, fs2)
			require.NoError(t, err)
			code, _ := next.readReply() // FUSE_NOTIFY_RESEND
			require.EqualValues(t, -7, int32(code))
			ino, mode := next.mkdir("second")
			require.Equal(t, c.mode, mode&0o7777)
			require.Equal(t, c.acl, next.setACL(ino, c.acl == 0))
			if c.acl == 0 {
				a, err := fs2.Attr(meta.Ino(ino))
				require.NoError(t, err)
				require.EqualValues(t, 0o751, a.Mode&0o7777, "the ACL's mode, and no set-group-ID")
			}
			for _, end := range []struct {
				k *kernel
				s *session.Session
			}{{k, first}, {next, second}} {
				require.NoError(t, unix.Close(end.k.fd))
				require.Error(t, end.s.Wait(t.Context()))
			}
			fs.Close()
			fs2.Close()
		})
	}
}

// TestSuccessorRefusesOtherFlags checks that a connection with an unsupported flag or request size
// cannot be taken over.
func TestSuccessorRefusesOtherFlags(t *testing.T) {
	k, cfg, fs := connect(t)
	defer fs.Close()
	k.init(allFlags)
	first, err := session.Start(cfg, fs)
	require.NoError(t, err)
	_, _ = k.readReply()
	h := cfg.Connection.(*holder)
	_, cfg2, fs2 := connect(t)
	defer fs2.Close()
	cfg2.Init, cfg2.Reply = h.init, bytes.Clone(h.reply)
	cfg2.Reply[16+12] |= 1 << 1 // POSIX_LOCKS
	_, err = session.Start(cfg2, fs2)
	require.ErrorIs(t, err, session.ErrOtherFlags)
	cfg2.Reply = bytes.Clone(h.reply)
	binary.LittleEndian.PutUint32(cfg2.Reply[16+20:], 2<<20) // max_write
	_, err = session.Start(cfg2, fs2)
	require.ErrorIs(t, err, session.ErrOtherFlags, "requests that do not fit into the buffers")
	require.NoError(t, unix.Close(k.fd))
	require.Error(t, first.Wait(t.Context()))
}

// TestNoIDMap checks that ID-mapped mounts are not requested from a kernel that does not offer
// them.
func TestNoIDMap(t *testing.T) {
	k, cfg, fs := connect(t)
	defer fs.Close()
	k.init(allFlags &^ fuse.CAP_ALLOW_IDMAP)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	_, reply := k.readReply()
	require.Zero(t, binary.LittleEndian.Uint32(reply[32:])&idMap)
	require.NoError(t, unix.Close(k.fd))
	require.Error(t, s.Wait(t.Context()))
}

// TestLimitsOfTheNode checks that a successor keeps serving a mount with its original limits, even
// if the fs.fuse.* sysctls have changed.
func TestLimitsOfTheNode(t *testing.T) {
	for _, c := range []struct {
		name, timeout string
		asked         uint16
	}{{"without a timeout", "0\n", 0}, {"with a timeout", "60\n", 1<<16 - 1}} {
		t.Run(c.name, func(t *testing.T) {
			k, cfg, fs := connect(t)
			defer fs.Close()
			cfg.Limits = t.TempDir()
			require.NoError(t, os.WriteFile(cfg.Limits+"/default_request_timeout", []byte(c.timeout), 0o644))
			k.init(allFlags)
			first, err := session.Start(cfg, fs)
			require.NoError(t, err)
			_, reply := k.readReply()
			require.Equal(t, c.asked, binary.LittleEndian.Uint16(reply[40:]), "seconds that a request may wait")
			require.Equal(t, c.asked != 0, binary.LittleEndian.Uint32(reply[32:])&(1<<10) != 0, "FUSE_REQUEST_TIMEOUT")

			h := cfg.Connection.(*holder)
			next, cfg2, fs2 := connect(t)
			defer fs2.Close()
			cfg2.Init, cfg2.Reply = h.init, bytes.Clone(h.reply)
			// Set max_write and max_pages as if the mount was made with fs.fuse.max_pages_limit=64.
			binary.LittleEndian.PutUint32(cfg2.Reply[16+20:], 64<<12)
			binary.LittleEndian.PutUint16(cfg2.Reply[16+28:], 64)
			second, err := session.Start(cfg2, fs2)
			require.NoError(t, err)
			_, _ = next.readReply() // FUSE_NOTIFY_RESEND
			next.getattr()
			require.NoError(t, next.expectReplies(1))
			require.NoError(t, errors.Join(unix.Close(k.fd), unix.Close(next.fd)))
			<-first.Done()
			<-second.Done()
		})
	}
}
