package supervisor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Mount is a FUSE mount.
type Mount struct {
	Connection uint64 // FUSE connection ID, which is the kernel's internal number of the mount's device
	Dir        string
}

// Mounts returns the FUSE mounts under dir. It reads only the mount table, so it does not block on
// a hung mount.
func Mounts(dir string) ([]Mount, error) {
	table, err := os.ReadFile("/proc/self/mountinfo") // see proc_pid_mountinfo(5)
	if err != nil {
		return nil, err
	}
	var mounts []Mount
	for line := range strings.Lines(string(table)) {
		left, right, _ := strings.Cut(line, " - ")
		fields := strings.Fields(left)
		if len(fields) < 6 || !strings.HasPrefix(right, "fuse.") && !strings.HasPrefix(right, "fuseblk.") ||
			!strings.HasPrefix(fields[4], filepath.Clean(dir)+"/") {
			continue
		}
		var major, minor uint64
		if _, err := fmt.Sscanf(fields[2], "%d:%d", &major, &minor); err != nil {
			return nil, fmt.Errorf("mountinfo: %q: %w", line, err)
		}
		mounts = append(mounts, Mount{Connection: major<<20 | minor, Dir: fields[4]})
	}
	return mounts, nil
}

const fusectl = "/sys/fs/fuse/connections"

// AbortMounts aborts the FUSE connections under dir and unmounts them. Blocked system calls fail
// with ENOTCONN.
func AbortMounts(dir string) error {
	mounts, err := Mounts(dir)
	if err != nil || len(mounts) == 0 {
		return err
	}
	if entries, err := os.ReadDir(fusectl); err == nil && len(entries) == 0 {
		// If mounting fails, the write below reports the error.
		_ = unix.Mount("fusectl", fusectl, "fusectl", 0, "")
	}
	var errs []error
	for _, m := range mounts {
		abort := filepath.Join(fusectl, strconv.FormatUint(m.Connection, 10), "abort")
		if err := os.WriteFile(abort, []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
		if err := unix.Unmount(m.Dir, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) {
			errs = append(errs, fmt.Errorf("umount %s: %w", m.Dir, err))
		}
		// A mount with the suffix .disk backs a block volume.
		if name, ok := strings.CutSuffix(filepath.Base(m.Dir), ".disk"); ok {
			// Unmount the block volume's file system, if it is mounted, and the mount under it.
			for range 2 {
				_ = unix.Unmount(filepath.Join(filepath.Dir(m.Dir), strings.TrimPrefix(name, ".")), unix.MNT_DETACH)
			}
		}
	}
	return errors.Join(errs...)
}
