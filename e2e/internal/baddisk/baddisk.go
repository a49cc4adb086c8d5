// Package baddisk provides an ext4 file system whose pages a test can corrupt or make unreadable. Its loop
// device is backed by a FUSE file of the test's process, so the kernel handles the errors as those of a
// real disk.
package baddisk

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// PageBytes is the size of a page, and of a block of the file system.
const PageBytes = 4096

const diskBytes = 16 << 30 // sparse

// Fault is what a read of a bad page returns, until the page is written.
type Fault string

// The faults of a page.
const (
	Corrupt    Fault = "corrupt"    // random bytes
	Unreadable Fault = "unreadable" // EIO
)

// Disk is a mounted file system. It is safe for concurrent use.
type Disk struct {
	node *image
}

// Mount mounts an empty Disk at dir until the test ends.
func Mount(t *testing.T, dir string) *Disk {
	run := func(args ...string) {
		out, err := exec.CommandContext(context.WithoutCancel(t.Context()), args[0], args[1:]...).CombinedOutput()
		require.NoError(t, err, "%v: %s", args, out)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "image"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	require.NoError(t, file.Truncate(diskBytes))
	run("mkfs.ext4", "-q", "-b", "4096", "-N", "4096", "-E", "lazy_journal_init=1", file.Name())

	d, root, served := &Disk{&image{file: file}}, &fs.Inode{}, t.TempDir()
	_, err = fs.Mount(served, root, &fs.Options{DirectMountStrict: true, MaxWrite: 512 << 10,
		OnAdd: func(ctx context.Context) {
			root.AddChild("image", root.NewPersistentInode(ctx, d.node, fs.StableAttr{}), false)
		}})
	require.NoError(t, err)
	defer func() { require.NoError(t, unix.Unmount(served, unix.MNT_DETACH)) }() // the loop device keeps it served
	require.NoError(t, os.MkdirAll(dir, 0o755))
	run("mount", "-o", "loop", filepath.Join(served, "image"), dir)
	t.Cleanup(func() { run("umount", dir) })
	require.NoError(t, os.Remove(filepath.Join(dir, "lost+found")))
	return d
}

// Damage gives a page of a file a fault. The result reports whether the file still has that bad page.
func (d *Disk) Damage(t *testing.T, path string, page int, fault Fault) (remains func() bool) {
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Sync())
	block := blockOf(path, page)
	require.NotZero(t, block, "page %d of %s is a hole", page, path)
	d.node.faults.Store(block, fault)
	require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	return func() bool {
		_, bad := d.node.faults.Load(block)
		return bad && blockOf(path, page) == block
	}
}

// blockOf returns the block of the disk that holds a page of a file, or 0.
func blockOf(path string, page int) int64 {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()
	const fibmap = 1
	block := int32(page)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fibmap, uintptr(unsafe.Pointer(&block))); errno != 0 {
		return 0
	}
	return int64(block)
}

// image is the backing file of the loop device.
type image struct {
	fs.Inode
	file   *os.File
	faults sync.Map // block number to Fault
}

func (*image) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Size = diskBytes
	return 0
}

func (*image) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (*image) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }

func (m *image) Read(_ context.Context, _ fs.FileHandle, dst []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	n, _ := m.file.ReadAt(dst, off) // short at the end
	for at := 0; at < n; at += PageBytes {
		switch fault, _ := m.faults.Load((off + int64(at)) / PageBytes); fault {
		case Unreadable:
			return nil, syscall.EIO
		case Corrupt:
			_, _ = rand.Read(dst[at:min(n, at+PageBytes)]) // never fails
		}
	}
	return fuse.ReadResultData(dst[:n]), 0
}

func (m *image) Write(_ context.Context, _ fs.FileHandle, data []byte, off int64) (uint32, syscall.Errno) {
	for at := 0; at < len(data); at += PageBytes {
		m.faults.Delete((off + int64(at)) / PageBytes)
	}
	n, err := m.file.WriteAt(data, off)
	return uint32(n), fs.ToErrno(err)
}
