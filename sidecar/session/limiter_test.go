package session_test

import (
	"encoding/binary"
	"math"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/telemetry"
)

// byteCounter is a session.Limiter that delays nothing.
type byteCounter struct{ atomic.Int64 }

func (*byteCounter) Limited() bool { return true }

func (c *byteCounter) Wait(_ <-chan struct{}, _ *telemetry.IO, bytes int64, _ bool) { c.Add(bytes) }

func TestLimitsCountTheDataThatIsCopied(t *testing.T) {
	const opCopyFileRange, hole, data = 47, 5 << 20, 3<<20 + 100
	k, cfg, fs := connect(t)
	defer fs.Close()
	var counted byteCounter
	cfg.Limiter = &counted
	create := func(name string) meta.Ino {
		a, err := fs.Create(&cachefs.Caller{}, meta.Root, name, cachefs.Node{Mode: syscall.S_IFREG | 0o666})
		require.NoError(t, err)
		return a.Ino
	}
	from, to := create("from"), create("to")
	for off := 0; off < data; off += 1 << 20 {
		_, err := fs.Write(&cachefs.Caller{}, from, uint64(hole+off), make([]byte, min(1<<20, data-off)), false)
		require.NoError(t, err)
	}
	k.init(allFlags)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	_, _ = k.readReply()

	var off uint64
	for n := uint32(1); n > 0; off += uint64(n) {
		errno, reply := k.request(opCopyFileRange, uint64(from), [...]uint64{0, off, uint64(to), 0, off, math.MaxInt32, 0})
		require.Zero(t, errno)
		n = binary.LittleEndian.Uint32(reply)
	}
	require.EqualValues(t, hole+data, off)
	require.EqualValues(t, data, counted.Load())
	require.NoError(t, unix.Close(k.fd))
	require.Error(t, s.Wait(t.Context()))
}
