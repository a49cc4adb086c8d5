package holder

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/block"
)

const fusectl = "/sys/fs/fuse/connections"

// openAbort opens the fusectl file that aborts a connection. The open file stays tied to that
// connection: once the connection is gone, writing to the file has no effect, even if the
// connection number was reused.
func openAbort(connection uint32) (*os.File, error) {
	path := filepath.Join(fusectl, strconv.FormatUint(uint64(connection), 10), "abort")
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if !errors.Is(err, os.ErrNotExist) {
		return f, err
	}
	if _, mounted, err := topmost(fusectl); err != nil || mounted {
		return nil, errors.Join(fmt.Errorf("open %s: %w", path, os.ErrNotExist), err)
	}
	if err := unix.Mount("fusectl", fusectl, "fusectl", 0, ""); err != nil && !errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("mount fusectl at %s: %w", fusectl, err)
	}
	return os.OpenFile(path, os.O_WRONLY, 0)
}

func writeAbort(f *os.File) error {
	_, err := f.WriteString("1")
	return err
}

// forceAbort aborts the connection that is mounted at point where fusectl is unavailable. Closing
// the holder's descriptor is not enough, because a hung sidecar keeps its own. MNT_FORCE aborts
// first and unmounts second; an O_PATH descriptor makes the second step fail, so the mount stays.
func forceAbort(point string, connection uint32) error {
	if entry, mounted, err := topmost(point); err != nil || !mounted || !entry.isRemora() || entry.connection != connection {
		return err
	}
	fd, err := unix.Open(point, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", point, err)
	}
	defer unix.Close(fd)
	if err := unix.Unmount(point, unix.MNT_FORCE|unix.UMOUNT_NOFOLLOW); err != nil && !errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("force unmount %s: %w", point, err)
	}
	return nil
}

// detach lazily unmounts target without accessing the mounted file system.
func detach(target string) error {
	err := unix.Unmount(target, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	if err != nil && !errors.Is(err, unix.EINVAL) { // EINVAL means that target is not a mount point
		return fmt.Errorf("unmount %s: %w", target, err)
	}
	return nil
}

// Sweep aborts and detaches every Remora mount below dir, to clean up after a holder that was
// killed. The caller must own dir, because the mounts of a running holder are removed too. Sweep
// returns the mount points that it cleared.
func Sweep(dir string, log *slog.Logger) ([]string, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	entries, err := mounts()
	if err != nil {
		return nil, err
	}
	slices.Reverse(entries) // upper mounts first
	var cleared []string
	var errs []error
	for _, e := range entries {
		if !e.isRemora() || !strings.HasPrefix(e.point, strings.TrimSuffix(dir, "/")+"/") {
			continue
		}
		log.Warn("removing a stale FUSE mount left by a killed supervisor", "mount", e.point)
		errs = append(errs, abortEntry(e), detach(e.point))
		if target, ok := block.TargetOf(e.point); ok {
			errs = append(errs, block.Clear(target))
		}
		cleared = append(cleared, e.point)
	}
	return cleared, errors.Join(errs...)
}

func abortEntry(e mountEntry) error {
	f, err := openAbort(e.connection)
	if err != nil {
		return forceAbort(e.point, e.connection)
	}
	defer f.Close()
	return writeAbort(f)
}
