package session_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	disks "github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/session"
	mounts "github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/telemetry"
)

// These tests use the real kernel, and `make kernels` repeats them on others.

func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != disks.HelperCommand {
		os.Exit(m.Run())
	} else if err := disks.RunHelper(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// flushCounter is a log that counts the waits for a commit.
type flushCounter struct {
	memory
	flushes atomic.Int64
}

func (c *flushCounter) Wait(context.Context, record.Seq) (telemetry.SpanRef, error) {
	c.flushes.Add(1)
	return telemetry.SpanRef{}, nil
}

// rawPod is a published raw disk. The test keeps its device open, as the kubelet does.
type rawPod struct {
	t      *testing.T
	socket string
	mount  *mounts.Mount
	device *os.File
	log    flushCounter
	fs     *cachefs.FS
	disk   *cachefs.Device
	client *mounts.Client
}

func publishRaw(t *testing.T) *rawPod {
	if os.Geteuid() != 0 {
		t.Skip("needs root for FUSE and loop devices")
	}
	dir := t.TempDir()
	p, target := &rawPod{t: t, socket: filepath.Join(dir, "socket")}, filepath.Join(dir, "pod")
	require.NoError(t, os.WriteFile(target, nil, 0o600))
	var err error
	p.mount, err = mounts.Open(target, mounts.MountOptions{Volume: "v", Block: true, Raw: session.Stub})
	require.NoError(t, err)
	hung := time.AfterFunc(2*time.Minute, func() { _ = p.mount.Abort() }) // this process could not even exit
	t.Cleanup(func() {
		hung.Stop()
		assert.NoError(t, p.mount.Close())
		p.device.Close()
	})
	p.device, err = os.OpenFile(target, os.O_RDWR, 0)
	require.NoError(t, err)
	listener, err := mounts.Listen(p.socket)
	require.NoError(t, err)
	server := mounts.NewServer(mounts.Config{Log: slog.New(slog.DiscardHandler), Grace: time.Minute})
	server.Add("data", p.mount)
	var serving sync.WaitGroup
	serving.Go(func() { assert.NoError(t, server.Serve(t.Context(), listener)) })
	t.Cleanup(serving.Wait)
	return p
}

// serve starts a sidecar with a volume of 1 GiB, in which the disk does not have the stub's node ID.
func (p *rawPod) serve() {
	_, cfg, fs := connectTo(p.t, &p.log)
	_, err := fs.Create(&cachefs.Caller{}, 1, "other", cachefs.Node{Mode: unix.S_IFREG})
	require.NoError(p.t, err)
	file, err := fs.Create(&cachefs.Caller{}, 1, "disk", cachefs.Node{Mode: unix.S_IFREG})
	require.NoError(p.t, err)
	p.fs, p.disk = fs, fs.Device(file.Ino)
	c, err := mounts.Attach(p.t.Context(), p.socket, "data")
	require.NoError(p.t, err)
	require.True(p.t, c.Unused())
	cfg.Connection, cfg.Init, cfg.Reply, cfg.Device, cfg.Raw = c, c.Init, c.Reply, p.disk, true
	cfg.FD, err = unix.FcntlInt(uintptr(c.FD), unix.F_DUPFD_CLOEXEC, 0) // workers read it until the connection ends
	require.NoError(p.t, err)
	_, err = session.Start(cfg, fs)
	require.NoError(p.t, err)
	require.True(p.t, session.CanTakeOver(c.Reply, c.Requests))
	p.client = c
	p.grow(1 << 30)
}

func (p *rawPod) request(r disks.Request) error { return p.client.Disk(p.t.Context(), p.socket, r) }

func (p *rawPod) grow(size int64) {
	p.fs.Grow(uint64(size))
	require.NoError(p.t, p.disk.Extend())
	require.NoError(p.t, p.request(disks.Request{Op: disks.Mount, Size: size}))
	have, err := p.device.Seek(0, io.SeekEnd)
	require.NoError(p.t, err)
	require.Equal(p.t, size, have)
}

func (p *rawPod) write(data []byte, at int64) {
	_, err := p.device.WriteAt(data, at)
	require.NoError(p.t, err)
}

func (p *rawPod) requireStored(want []byte, at uint64) {
	have := make([]byte, len(want))
	_, err := p.disk.Read(nil, at, have)
	require.NoError(p.t, err)
	require.True(p.t, bytes.Equal(want, have), "the volume's content at %d", at)
}

// attached reports whether a loop device has the pod's disk.
func (p *rawPod) attached() bool {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, file := range files {
		if path, _ := os.ReadFile(file); strings.HasSuffix(string(path), fmt.Sprintf("/remora-raw-%d\n", p.mount.Connection())) {
			return true
		}
	}
	return false
}

func TestRawDeviceGrowsWhileOpen(t *testing.T) {
	p, data := publishRaw(t), bytes.Repeat([]byte("remora!\n"), 1024)
	_, err := p.device.ReadAt(make([]byte, 512), 0)
	require.ErrorIs(t, err, io.EOF)
	require.NoError(t, p.device.Sync())
	crashed, err := mounts.Attach(t.Context(), p.socket, "data")
	require.NoError(t, err)
	require.NoError(t, crashed.Close())

	p.serve()
	sector, err := unix.IoctlGetUint32(int(p.device.Fd()), unix.BLKSSZGET)
	require.NoError(t, err)
	require.EqualValues(t, 512, sector)
	before := p.log.flushes.Load()
	p.write(data, 512)
	require.NoError(t, p.request(disks.Request{Op: disks.Unmount}))
	p.requireStored(data, 512)
	require.Greater(t, p.log.flushes.Load(), before)

	p.grow(2 << 30)
	p.write(data, 3<<29)
	require.NoError(t, p.device.Sync())
	p.requireStored(data, 3<<29)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, p.device.Fd(), unix.BLKDISCARD, uintptr(unsafe.Pointer(&[2]uint64{3 << 29, 1 << 20})))
	require.Zero(t, errno)
	p.requireStored(make([]byte, len(data)), 3<<29)

	for _, op := range []disks.Op{disks.Format, disks.Freeze} {
		require.True(t, disks.Is(p.request(disks.Request{Op: op, FSType: "ext4"}), disks.Failed))
	}
	p.requireStored(data, 512)
}

// TestRawDeviceWritesThrough writes the page cache back as sync(2) does, which sends no flush.
func TestRawDeviceWritesThrough(t *testing.T) {
	p := publishRaw(t)
	p.serve()
	before := p.log.flushes.Load()
	p.write([]byte("data"), 0)
	require.NoError(t, unix.SyncFileRange(int(p.device.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
	require.Greater(t, p.log.flushes.Load(), before)
}

func TestRawDeviceIsNeverRemounted(t *testing.T) {
	p := publishRaw(t)
	p.serve()
	require.NoError(t, p.client.Lost())
	require.NoError(t, p.client.Close())
	_, err := mounts.Attach(t.Context(), p.socket, "data")
	require.True(t, mounts.IsDeviceLost(err), "%v", err)
	require.True(t, p.mount.DeviceLost())
	require.ErrorIs(t, p.device.Sync(), unix.EIO)
}

func TestRawDeviceStaysUntilItsLastTarget(t *testing.T) {
	p := publishRaw(t)
	guest := p.mount.Target() + "-guest"
	require.NoError(t, os.WriteFile(guest, nil, 0o600))
	_, err := p.mount.Share(guest)
	require.ErrorIs(t, err, disks.ErrNotExposed)
	p.serve()
	_, err = p.mount.Share(guest)
	require.NoError(t, err)
	require.NoError(t, p.device.Close())
	require.NoError(t, p.mount.Close())
	require.True(t, p.attached(), "another volume could get the guest's device")

	restarted, err := mounts.Adopt(guest, mounts.MountOptions{})
	require.NoError(t, err)
	require.NoError(t, restarted.Close())
	require.Eventually(t, func() bool { return !p.attached() }, time.Minute, 10*time.Millisecond)
}
