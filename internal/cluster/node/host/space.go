package host

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Space is the size and free space of a file system.
type Space struct {
	Total, Free int64 // in bytes; Free excludes space reserved for root
	device      uint64
}

// SpaceOf returns the Space of the file system that contains path.
func SpaceOf(path string) (Space, error) {
	var fs unix.Statfs_t
	var st unix.Stat_t
	if err := unix.Statfs(path, &fs); err != nil {
		return Space{}, fmt.Errorf("statfs %s: %w", path, err)
	}
	if err := unix.Stat(path, &st); err != nil {
		return Space{}, fmt.Errorf("stat %s: %w", path, err)
	}
	return Space{Total: int64(fs.Blocks) * fs.Bsize, Free: int64(fs.Bavail) * fs.Bsize, device: st.Dev}, nil
}

// Shares reports whether two file systems draw on the same space. Btrfs subvolumes and overlays
// have their own device numbers, but report the size and free space of the underlying file system.
// The comparison tolerates writes between the two measurements.
func (s Space) Shares(o Space) bool {
	return s.device == o.device || s.Total == o.Total && max(s.Free-o.Free, o.Free-s.Free) <= s.Total/1000
}
