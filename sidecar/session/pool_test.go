package session_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"runtime"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/telemetry"
)

// gatedLog is a log whose Admit and Wait block while the gate is shut.
type gatedLog struct {
	memory
	open atomic.Pointer[chan struct{}]
}

func (d *gatedLog) shut() (open func()) {
	c := make(chan struct{})
	d.open.Store(&c)
	return func() { close(c) }
}

func (d *gatedLog) Admit() error {
	<-*d.open.Load()
	return nil
}

func (d *gatedLog) Wait(context.Context, record.Seq) (telemetry.SpanRef, error) {
	return telemetry.SpanRef{}, d.Admit()
}

// These methods send requests for the root directory.
func (k *kernel) getattr() { k.send(3, 1, [4]uint32{}) }
func (k *kernel) fsync()   { k.send(20, 1, [4]uint32{}) }
func (k *kernel) chmod()   { k.send(4, 1, [22]uint32{0: 1, 17: syscall.S_IFDIR | 0o755}) }

// expectReplies reads n replies and returns the first error among them.
func (k *kernel) expectReplies(n int) error {
	for range n {
		if errno, _ := k.readReply(); errno != 0 {
			return errno
		}
	}
	return nil
}

// TestWorkersComeAndGo checks that the pool grows while requests wait for a disk or the log, so
// that other requests are still served. Afterwards, the extra workers must be parked, and reused
// when needed.
func TestWorkersComeAndGo(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	log := &gatedLog{}
	log.shut()()
	k, cfg, fs := connectTo(t, log)
	defer fs.Close()
	k.init(allFlags)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	require.NoError(t, k.expectReplies(1))
	size, _ := s.Workers()
	require.Equal(t, 2, size)
	for _, stuck := range []func(){k.fsync, k.chmod, k.fsync} {
		open := log.shut()
		for range 7 {
			stuck()
		}
		for range 5 {
			k.getattr()
			require.NoError(t, k.expectReplies(1), "served while 7 requests are blocked")
		}
		size, _ := s.Workers()
		require.Equal(t, 8, size)
		open()
		require.NoError(t, k.expectReplies(7))
		require.Eventually(t, func() bool {
			k.getattr() // a worker parks only after a request, while another one is reading
			require.NoError(t, k.expectReplies(1))
			_, parked := s.Workers()
			return parked == 6
		}, time.Minute, time.Millisecond)
	}
	require.NoError(t, unix.Close(k.fd))
	require.Error(t, s.Wait(t.Context()))
}

// mknod creates a file and returns its inode number.
func (k *kernel) mknod(name string) uint64 {
	k.t.Helper()
	errno, out := k.request(8, 1, [4]uint32{syscall.S_IFREG | 0o644}, name)
	require.Zero(k.t, errno)
	return binary.LittleEndian.Uint64(out)
}

func (k *kernel) write(node uint64, content []byte) {
	k.send(16, node, [2]uint64{}, [2]uint32{uint32(len(content))}, uint64(0), uint64(0), content)
}

func (k *kernel) read(node uint64, size int) []byte {
	k.t.Helper()
	errno, out := k.request(15, node, [2]uint64{}, [2]uint32{uint32(size)}, uint64(0), uint64(0))
	require.Zero(k.t, errno)
	return out
}

// TestWaitingHoldsNoWorker checks that other requests are served however many wait for the log, and
// that blocked writes still store the right data when they resume.
func TestWaitingHoldsNoWorker(t *testing.T) {
	for _, c := range []struct {
		name  string
		flags uint64
	}{{"the kernel resends requests", allFlags}, {"the holder keeps requests", allFlags &^ fuse.CAP_HAS_RESEND}} {
		t.Run(c.name, func(t *testing.T) {
			const syncs, writes = 200, 20
			log := &gatedLog{}
			log.shut()()
			k, cfg, fs := connectTo(t, log)
			defer fs.Close()
			k.init(c.flags)
			s, err := session.Start(cfg, fs)
			require.NoError(t, err)
			require.NoError(t, k.expectReplies(1))
			var files []uint64
			for n := range writes {
				files = append(files, k.mknod(strconv.Itoa(n)))
			}
			content := func(n int) []byte { return bytes.Repeat([]byte{byte(n + 1)}, 30_000+n) }
			open := log.shut()
			for n, file := range files {
				k.write(file, content(n))
				for range syncs / writes {
					k.fsync()
				}
				k.getattr()
				require.NoError(t, k.expectReplies(1), "served while %d writes and their fsyncs are blocked", n+1)
			}
			size, _ := s.Workers()
			require.LessOrEqual(t, size, 8)
			open()
			require.NoError(t, k.expectReplies(syncs+writes))
			for n, file := range files {
				require.Equal(t, content(n), k.read(file, 1<<16), n)
			}
			require.NoError(t, unix.Close(k.fd))
			<-s.Done()
		})
	}
}
