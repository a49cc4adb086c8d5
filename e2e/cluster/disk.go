package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// diskSize is the size of a node's disk. The image is sparse, and shrinks when files are deleted.
const diskSize = 64 << 30

// These values are _IOR('X', 125, __u32) and FS_SHUTDOWN_FLAGS_NOLOGFLUSH in linux/fs.h.
const (
	fsShutdown   = 0x8004587d
	withoutFlush = 2
)

// disk is the file system that holds Remora's files on one node. It has its own page cache, so a
// power cut can discard what the node has not synced. The kubelet and containerd keep their files
// elsewhere, because the tests are not about how they recover.
type disk struct{ image, dir string }

func (c cluster) disk(n node) disk {
	return disk{image: c.path("nodes", n.String(), "disk.img"), dir: c.path("nodes", n.String(), "disk")}
}

// attach mounts the disk, and creates it on first use. A directory without an image is used as it
// is: a node in a VM gets a plain copy of its files.
func (d disk) attach(ctx context.Context) error {
	if d.mounted() {
		return nil
	}
	if _, err := os.Stat(d.dir); errors.Is(err, fs.ErrNotExist) {
		if err := d.create(ctx); err != nil {
			return err
		}
	}
	if _, err := os.Stat(d.image); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// `mount -o loop` would reuse the previous loop device if another mount namespace still holds
	// it, and with it the file system that was shut down.
	device, err := output(ctx, "losetup", "--find", "--show", d.image)
	if err != nil {
		return err
	}
	device = strings.TrimSpace(device)
	// The image outlives every simulated power cut, so it needs no cache flushes.
	_, mountErr := output(ctx, "mount", "-t", "ext4", "-o", "nobarrier,discard,noinit_itable", device, d.dir)
	// The kernel releases a detached device when its file system is unmounted.
	_, detachErr := output(ctx, "losetup", "--detach", device)
	return errors.Join(mountErr, detachErr)
}

func (d disk) create(ctx context.Context) error {
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(d.image, diskSize); err != nil {
		return err
	}
	_, err := output(ctx, "mkfs.ext4", "-q", "-F", "-m", "0", "-J", "size=64", "-E", "lazy_itable_init=1,lazy_journal_init=1", d.image)
	if err != nil {
		return err
	}
	return os.Mkdir(d.dir, 0o755)
}

// cutPower discards everything that the file system has not written to the disk, and unmounts it.
func (d disk) cutPower() error {
	if !d.mounted() {
		return nil
	}
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	err = unix.IoctlSetPointerInt(int(root.Fd()), fsShutdown, withoutFlush)
	if err := errors.Join(err, root.Close()); err != nil {
		return fmt.Errorf("shut down the file system at %s: %w", d.dir, err)
	}
	if err := unix.Unmount(d.dir, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", d.dir, err)
	}
	return nil
}

// mounted reports whether a file system is mounted at the disk's directory.
func (d disk) mounted() bool {
	var dir, parent unix.Stat_t
	return unix.Stat(d.dir, &dir) == nil && unix.Stat(filepath.Dir(d.dir), &parent) == nil && dir.Dev != parent.Dev
}
