package holder

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/block"
)

// FUSE reports neither a mapping nor a store to it, so a sidecar can update a file's mtime only at
// writeback, which the kernel delays for 30 s. Backup tools would skip the file meanwhile. The
// holder therefore starts the writeback itself. Only mappings dirty pages on a volume, and the
// kernel's statistics show whether there are any, so other applications pay nothing for this.
const (
	dirtyCheckInterval = 100 * time.Millisecond
	// After a writeback, the next one waits for minWritebackPause, or for writebackPauseFactor times
	// its duration. That limits the cost for an application that stores all the time.
	minWritebackPause    = 500 * time.Millisecond
	writebackPauseFactor = 20
	maxWritebackPause    = 30 * time.Second
	// blindWritebackPause replaces minWritebackPause on a kernel without the statistics.
	blindWritebackPause = 5 * time.Second
)

// dirtyInodes matches the statistics of a backing device that has inodes with dirty pages.
var dirtyInodes = regexp.MustCompile(`(?m)^b_(dirty|io|more_io): +[1-9]`)

// pagesInFlight matches the statistics of a backing device that is writing pages back.
var pagesInFlight = regexp.MustCompile(`(?m)^BdiWriteback: +[1-9]`)

// Clean reports whether the kernel is known to have nothing to write back to the mount. It needs no sidecar.
func (m *Mount) Clean(ctx context.Context) bool {
	m.mu.Lock()
	disk, connection := m.disk, m.connection
	m.mu.Unlock()
	if disk != nil {
		return disk.Clean(ctx)
	}
	stats, err := openBDIStats(connection)
	if err != nil {
		return false
	}
	defer stats.Close()
	text, err := io.ReadAll(stats)
	return err == nil && !dirtyInodes.Match(text) && !pagesInFlight.Match(text)
}

// startWriteback writes back the mapped pages of c's volume until c is released.
func (s *Server) startWriteback(ctx context.Context, c *conn, m *Mount) {
	if m.opts.Block || m.opts.ReadOnly || c.stopWriteback != nil {
		return
	}
	stats, err := openBDIStats(m.Connection())
	if err != nil {
		s.cfg.Log.Warn("cannot read the kernel's writeback statistics from debugfs; the mtime of mapped files will lag",
			"volume", c.volume, "lag", blindWritebackPause, "err", err)
	}
	ctx, c.stopWriteback = context.WithCancel(ctx)
	s.writebacks.Go(func() {
		defer stats.Close()
		writeBackMapped(ctx, m.Target(), stats)
	})
}

// writeBackMapped runs until ctx is canceled. stats may be nil.
func writeBackMapped(ctx context.Context, target string, stats *os.File) {
	shortest, pause := minWritebackPause, dirtyCheckInterval
	if stats == nil {
		shortest, pause = blindWritebackPause, blindWritebackPause
	}
	text := make([]byte, 1024)
	for timer := time.NewTimer(pause); ; timer.Reset(pause) {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		if n, err := stats.ReadAt(text, 0); errors.Is(err, io.EOF) && !dirtyInodes.Match(text[:n]) {
			pause = dirtyCheckInterval
			continue
		}
		began := time.Now()
		_ = block.WriteBack(ctx, target) // the sidecar logs a failed write, and fails the file's fsync
		pause = min(max(shortest, writebackPauseFactor*time.Since(began)), maxWritebackPause)
	}
}

// openBDIStats opens the writeback statistics of a connection. It needs no mount of debugfs.
func openBDIStats(connection uint32) (*os.File, error) {
	fs, err := unix.Fsopen("debugfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("fsopen", err)
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return nil, os.NewSyscallError("fsconfig", err)
	}
	tree, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return nil, os.NewSyscallError("fsmount", err)
	}
	defer unix.Close(tree)
	path := "bdi/" + bdiName(connection) + "/stats"
	fd, err := unix.Openat(tree, path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// bdiName returns the name of a connection's backing device.
func bdiName(connection uint32) string {
	if major := connection >> minorBits; major != 0 {
		return fmt.Sprintf("%d:%d-fuseblk", major, connection%(1<<minorBits))
	}
	return fmt.Sprint("0:", connection)
}
