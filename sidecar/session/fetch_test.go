package session_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/telemetry"
)

// coldVolume is a log, state and source. After evict, the blocks written so far are missing until
// a fetch of their file has completed, and fetches wait for endOutage.
type coldVolume struct {
	memory
	applied  func([]*record.Record)
	fetching atomic.Int32
	outage   chan struct{}
	failure  error // result of the fetches; written before outage is closed

	mu      sync.Mutex
	records []*record.Record
	rows    map[string][]byte
	blobs   map[record.BlobID][]byte
	local   map[record.BlobID]bool
}

func (v *coldVolume) OnApplied(applied func([]*record.Record)) { v.applied = applied }

func (v *coldVolume) Append(r *record.Record, _ telemetry.SpanRef) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.records = append(v.records, r)
	return nil
}

func (v *coldVolume) evict() {
	v.mu.Lock()
	records := v.records
	for _, r := range records {
		for _, m := range r.Muts {
			v.rows[string(m.Key)] = m.Value
		}
		for _, op := range r.Ops {
			v.blobs[op.Blob] = op.Data
		}
	}
	v.mu.Unlock()
	v.applied(records)
}

func (v *coldVolume) Get(key []byte) ([]byte, bool, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	b, ok := v.rows[string(key)]
	return b, ok, nil
}

func (v *coldVolume) Locate(blob record.BlobID, first, count uint32) (store.Extent, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.local[blob] {
		return store.Extent{}, &store.AbsentError{Blob: blob, Block: first}
	}
	return store.Extent{Blob: blob, First: first, Seals: make([]record.Seal, count)}, nil
}

func (v *coldVolume) Read(e store.Extent, dst []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	copy(dst, v.blobs[e.Blob][e.First*record.BlockSize:])
	return nil
}

func (v *coldVolume) Fetch(ctx context.Context, ino meta.Ino, chunk uint64, _, _ uint32) error {
	v.fetching.Add(1)
	defer v.fetching.Add(-1)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-v.outage:
	}
	row, _, _ := v.Get(meta.ChunkKey(ino, chunk))
	c, err := meta.DecodeChunk(row)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.local[c.Blob] = err == nil && v.failure == nil
	return v.failure
}

// coldMount is a session whose files are all cold.
type coldMount struct {
	*kernel
	*coldVolume
	cfg     session.Config
	fs      *cachefs.FS
	closeFS func()
	session *session.Session
	files   []uint64
}

const coldSize = 8 * record.BlockSize

func coldContent(n int) []byte { return bytes.Repeat([]byte{byte(n + 1)}, coldSize) }

func mountCold(t *testing.T, flags uint64, files int, interruptAfter time.Duration) *coldMount {
	m := &coldMount{coldVolume: &coldVolume{outage: make(chan struct{}), rows: map[string][]byte{},
		blobs: map[record.BlobID][]byte{}, local: map[record.BlobID]bool{}}}
	m.kernel, m.cfg, m.fs = connectTo(t, m.coldVolume)
	m.cfg.InterruptAfter, m.closeFS = interruptAfter, sync.OnceFunc(m.fs.Close)
	m.init(flags)
	var err error
	m.session, err = session.Start(m.cfg, m.fs)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, unix.Close(m.fd))
		m.closeFS()
		<-m.session.Done()
	})
	require.NoError(t, m.expectReplies(1))
	for n := range files {
		m.files = append(m.files, m.mknod(fmt.Sprint(n)))
		m.write(m.files[n], coldContent(n))
		require.NoError(t, m.expectReplies(1))
	}
	m.evict()
	return m
}

// startRead sends a read of a whole file and returns its unique ID.
func (m *coldMount) startRead(file int, readFlags uint32) uint64 {
	m.send(15, m.files[file], [2]uint64{}, [2]uint32{coldSize, readFlags}, [2]uint64{})
	return m.unique
}

func (m *coldMount) awaitFetches(n int) {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return int(m.fetching.Load()) == n }, time.Minute, time.Millisecond)
}

func (m *coldMount) interrupt(unique uint64) {
	next := m.unique
	m.unique = unique | 1 - 2
	m.send(36, 0, unique)
	m.unique = next
}

// TestFetchHoldsNoWorker checks that other requests are served while reads and partial writes wait
// for the bucket, and that all of them have the right result afterwards.
func TestFetchHoldsNoWorker(t *testing.T) {
	for name, flags := range map[string]uint64{"resend": allFlags, "request file": allFlags &^ fuse.CAP_HAS_RESEND} {
		t.Run(name, func(t *testing.T) {
			const reads, writes = 64, 32
			m := mountCold(t, flags, reads+writes, 0)
			want := map[uint64][]byte{}
			for n := range reads + writes {
				if n < reads {
					want[m.startRead(n, 0)] = coldContent(n)
				} else {
					m.write(m.files[n], []byte("new"))
					want[m.unique] = []byte{3, 0, 0, 0, 0, 0, 0, 0}
				}
				m.awaitFetches(n + 1)
			}
			hot := m.mknod("hot")
			m.write(hot, coldContent(0))
			require.NoError(t, m.expectReplies(1))
			require.Equal(t, coldContent(0), m.read(hot, coldSize))
			size, _ := m.session.Workers()
			require.LessOrEqual(t, size, 8)

			close(m.outage)
			for range reads + writes {
				reply := m.reply()
				require.Equal(t, want[binary.LittleEndian.Uint64(reply[8:])], reply[16:])
			}
			for n := reads; n < reads+writes; n++ {
				require.Equal(t, append([]byte("new"), coldContent(n)[3:]...), m.read(m.files[n], coldSize))
			}
		})
	}
}

func TestFailedFetchIsEIO(t *testing.T) {
	m := mountCold(t, allFlags, 1, 0)
	m.failure = fmt.Errorf("dial: %w", syscall.ECONNREFUSED)
	close(m.outage)
	m.startRead(0, 0)
	require.Equal(t, syscall.EIO, m.expectReplies(1))
}

// TestWritebackWaitsForFetch checks that writeback is not recorded as lost because it has to wait.
func TestWritebackWaitsForFetch(t *testing.T) {
	m := mountCold(t, allFlags, 1, 0)
	close(m.outage)
	errno, _ := m.request(16, m.files[0], [2]uint64{}, [2]uint32{3, fuse.WRITE_CACHE}, [2]uint64{}, []byte("new"))
	require.Zero(t, errno)
	require.NoError(t, m.fs.MappedWriteError(meta.Ino(m.files[0])))
}

// TestInterruptEndsFetch checks that a signal ends direct reads and writes, even if it arrives
// before they wait, but never a read into the page cache.
func TestInterruptEndsFetch(t *testing.T) {
	m := mountCold(t, allFlags, 2, time.Nanosecond)
	cached, direct := m.startRead(0, 0), m.startRead(1, fuse.READ_LOCKOWNER)
	m.awaitFetches(2)
	m.interrupt(cached)
	m.interrupt(direct)
	require.Equal(t, syscall.EINTR, m.expectReplies(1))
	require.Equal(t, direct, m.replied[len(m.replied)-1])

	m.interrupt(m.unique + 2)
	m.getattr() // has that unique ID, and is unaffected
	require.NoError(t, m.expectReplies(1))
	m.interrupt(m.unique + 2)
	m.write(m.files[1], []byte("new"))
	require.Equal(t, syscall.EINTR, m.expectReplies(1))

	close(m.outage)
	require.NoError(t, m.expectReplies(1))
	require.Equal(t, coldContent(1), m.read(m.files[1], coldSize))
}

func TestInterruptSparesShortFetch(t *testing.T) {
	m := mountCold(t, allFlags, 1, time.Hour)
	m.interrupt(m.startRead(0, fuse.READ_LOCKOWNER))
	m.awaitFetches(1)
	m.getattr()
	require.NoError(t, m.expectReplies(1))
	close(m.outage)
	require.NoError(t, m.expectReplies(1))
}

// TestStopLeavesFetchesToSuccessor checks that Stop does not wait for the bucket, that closing the
// file system then fails no request, and that the successor serves the requests with few workers.
func TestStopLeavesFetchesToSuccessor(t *testing.T) {
	const reads = 64
	m := mountCold(t, allFlags&^fuse.CAP_HAS_RESEND, reads, 0)
	h := m.cfg.Connection.(*holder)
	m.waitIdle(h)
	want := map[uint64][]byte{}
	for n := range reads {
		want[m.startRead(n, 0)] = coldContent(n)
		m.awaitFetches(n + 1)
	}
	m.session.Stop()
	m.closeFS()
	m.awaitFetches(0)

	k, cfg, fs := connectTo(t, m.coldVolume)
	defer fs.Close()
	cfg.Init, cfg.Reply, cfg.Requests = h.init, h.reply, h.requests
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	for range reads {
		k.reply() // the probe
	}
	m.awaitFetches(reads)
	size, _ := s.Workers()
	require.LessOrEqual(t, size, 8)
	close(m.outage)
	for range reads {
		reply := k.reply()
		require.Equal(t, want[binary.LittleEndian.Uint64(reply[8:])], reply[16:])
	}
	require.NoError(t, unix.Close(k.fd))
	<-s.Done()
}

// TestMaxBackground checks that the kernel gets the raised limit, while the holder stores the one
// that older versions expect.
func TestMaxBackground(t *testing.T) {
	k, cfg, fs := connect(t)
	defer fs.Close()
	k.init(allFlags)
	s, err := session.Start(cfg, fs)
	require.NoError(t, err)
	limits := func(reply []byte) [2]uint16 {
		return [2]uint16{binary.LittleEndian.Uint16(reply[32:]), binary.LittleEndian.Uint16(reply[34:])}
	}
	require.Equal(t, [2]uint16{512, 384}, limits(k.reply()))
	require.Equal(t, [2]uint16{64, 48}, limits(cfg.Connection.(*holder).reply))
	require.NoError(t, unix.Close(k.fd))
	<-s.Done()
}
