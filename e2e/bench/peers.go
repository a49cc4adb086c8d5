package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// peerNodes are the nodes on which `remora dev` places the two peer replicas. It numbers its nodes
// sequentially.
var peerNodes = []string{"node-1", "node-2"}

// mountPeers puts the peers' data directories on tmpfs when -peers tmpfs is set. Their flushes then
// do not load the owner's disk, as if each peer had its own disk.
func (b *bench) mountPeers() error {
	if b.cfg.Peers != "tmpfs" {
		return nil
	}
	for _, dir := range b.peerDirs() {
		// The postgres user needs search permission on the parent directories.
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=6g,mode=0700"); err != nil {
			return fmt.Errorf("mount tmpfs at %s: %w", dir, err)
		}
	}
	return nil
}

// peerDirs returns the data directories of the peers of both the volume and the bare baseline.
func (b *bench) peerDirs() []string {
	dirs := []string{b.bareDir(0), b.bareDir(1)}
	for _, node := range peerNodes {
		dirs = append(dirs, filepath.Join(b.dir, "remora", "nodes", node))
	}
	return dirs
}

// unmountPeers undoes mountPeers. Call it after the peer processes have exited.
func (b *bench) unmountPeers() error {
	if b.cfg.Peers != "tmpfs" {
		return nil
	}
	var errs []error
	for _, dir := range b.peerDirs() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
			errs = append(errs, fmt.Errorf("unmount %s: %w", dir, err))
		}
	}
	return errors.Join(errs...)
}
