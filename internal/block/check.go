package block

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Check runs e2fsck -fn or xfs_repair -n on a disk without copying or modifying it: writes from
// journal replay stay in memory. If the tool finds corruption, the error has the reason Damaged.
// Any other error means that the check could not be completed; a read error from disk is wrapped.
func Check(ctx context.Context, fsType string, disk *io.SectionReader) error {
	dir, err := os.MkdirTemp("", "remora-check-")
	if err != nil {
		return err
	}
	defer os.Remove(dir)
	target := filepath.Join(dir, "view")
	v := &view{disk: disk, written: map[int64][]byte{}}
	unmount, err := v.mount(BackingDir(target))
	if err != nil {
		return fmt.Errorf("mount a copy-on-write view of the disk (requires root and /dev/fuse): %w", err)
	}
	defer unmount()
	h, err := startHelper(job{Op: opCheck, FSType: fsType, Target: target})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, h.kill)()
	err = h.finish()
	v.mu.Lock()
	defer v.mu.Unlock()
	// The caller closes the disk after Check returns, but udev may still be reading the device.
	v.disk = io.NewSectionReader(nil, 0, 0)
	if v.readErr != nil {
		return fmt.Errorf("read the disk: %w", v.readErr)
	}
	return err
}

// view exposes a disk as a copy-on-write FUSE file. The loop device on top of it accesses only
// whole blocks.
type view struct {
	fs.Inode

	mu      sync.Mutex
	disk    *io.SectionReader
	written map[int64][]byte // overwritten blocks by offset
	readErr error
}

func (v *view) mount(dir string) (unmount func(), err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	root := &fs.Inode{}
	_, err = fs.Mount(dir, root, &fs.Options{
		Name: "remora-check", DirectMountStrict: true, MaxWrite: 1 << 20,
		DisableSplice: true, // replies are in memory, and 1 MiB does not fit in a pipe
		AttrTimeout:   new(time.Hour),
		OnAdd: func(ctx context.Context) {
			root.AddChild(meta.DiskName, root.NewPersistentInode(ctx, v, fs.StableAttr{}), false)
		},
	})
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	return func() { // the FUSE server exits once the loop device is detached
		_ = unix.Unmount(dir, unix.MNT_DETACH)
		_ = os.Remove(dir)
	}, nil
}

func (v *view) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) { return nil, 0, 0 }

func (v *view) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }

func (v *view) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	v.mu.Lock()
	defer v.mu.Unlock()
	out.Mode, out.Size = 0o600, uint64(v.disk.Size())
	return 0
}

func (v *view) Read(_ context.Context, _ fs.FileHandle, dst []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n, err := v.disk.ReadAt(dst, off)
	if err != nil && !errors.Is(err, io.EOF) {
		v.readErr = err
		return nil, syscall.EIO
	}
	for at := 0; at < n; at += blockSize {
		copy(dst[at:], v.written[off+int64(at)])
	}
	return fuse.ReadResultData(dst[:n]), 0
}

func (v *view) Write(_ context.Context, _ fs.FileHandle, data []byte, off int64) (uint32, syscall.Errno) {
	if off%blockSize != 0 || len(data)%blockSize != 0 {
		return 0, syscall.EINVAL
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for at := 0; at < len(data); at += blockSize {
		v.written[off+int64(at)] = append([]byte(nil), data[at:at+blockSize]...)
	}
	return uint32(len(data)), 0
}
