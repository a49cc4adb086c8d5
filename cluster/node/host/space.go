package host

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Space is what a file system says of itself.
type Space struct {
	Total, Free int64 // bytes; Free is for users other than root
	device      uint64
}

// SpaceOf looks at the file system of a path.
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

// Shares tells whether what fills the one fills the other. Subvolumes of btrfs and an overlay have a device number of their own, and the
// size and the free space of what they are on; between the two looks somebody may have written.
func (s Space) Shares(o Space) bool {
	return s.device == o.device || s.Total == o.Total && max(s.Free-o.Free, o.Free-s.Free) <= s.Total/1000
}
