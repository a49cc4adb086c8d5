package main

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Before each measurement, bench flushes the dirty pages of all sides, so that no side pays for the
// writeback of another. It then drops clean pages: both the volume's pages in the kernel's FUSE
// cache and the pages of the sidecar's own files, which fadvise on the volume cannot reach.
// Dropping pages requires root and empties the page cache of the whole machine.

// dropPageCache calls syncfs on every side and then, if running as root, drops the page cache.
func (b *bench) dropPageCache(ctx context.Context) error {
	var dirs []string
	for _, s := range b.sides {
		dirs = append(dirs, s.dir)
	}
	if b.dir != "" {
		dirs = append(dirs, b.dir)
	}
	if b.hardware != nil {
		dirs = append(dirs, b.hardware.disks...)
	}
	if err := b.worker(ctx, "sync", dirs, nil); err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return nil
	}
	if err := os.WriteFile("/proc/sys/vm/drop_caches", []byte("1"), 0); err != nil {
		return fmt.Errorf("dropping the page cache: %w", err)
	}
	return nil
}

// dropCaches drops the page cache and also the dentry and inode caches, so that the kernel must
// request everything from the sidecar again.
func (b *bench) dropCaches(ctx context.Context) error {
	if err := b.dropPageCache(ctx); err != nil || os.Geteuid() != 0 {
		return err
	}
	if err := os.WriteFile("/proc/sys/vm/drop_caches", []byte("2"), 0); err != nil {
		return fmt.Errorf("dropping dentries and inodes: %w", err)
	}
	return nil
}

// cacheNote describes for the report how the page cache was handled.
func cacheNote() string {
	if os.Geteuid() == 0 {
		return "before each measurement: syncfs of both sides, then drop_caches=1 (whole page cache, not dentries)"
	}
	return "before each measurement: syncfs of both sides; " +
		"the page cache was NOT dropped (requires root), so cold reads may hit the cache"
}

func syncDirs(dirs []string) error {
	for _, dir := range dirs {
		fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open %s: %w", dir, err)
		}
		err = unix.Syncfs(fd)
		_ = unix.Close(fd) // fd is read-only, so no data can be lost
		if err != nil {
			return fmt.Errorf("syncfs %s: %w", dir, err)
		}
	}
	return nil
}
