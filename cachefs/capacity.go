package cachefs

import "github.com/remora-storage/remora/cachefs/record"

// Capacity is like Statfs but does not query the free space of the underlying disk. It does no I/O
// and leaves Avail at 0.
func (fs *FS) Capacity() Statfs {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return Statfs{Size: fs.cfg.Size, Used: fs.used(), Inodes: fs.cfg.Inodes, Files: fs.counters.Inodes}
}

func defaultInodes(size uint64) uint64 { return max(size/record.BlockSize, 1024) }

// Grow raises Config.Size, and Config.Inodes to the default for that size, while the file system is
// in use. It never lowers either limit. The limits are not stored in the volume.
func (fs *FS) Grow(size uint64) {
	fs.lock()
	defer fs.unlock()
	if size > fs.cfg.Size {
		fs.cfg.Size, fs.cfg.Inodes = size, max(fs.cfg.Inodes, defaultInodes(size))
	}
}
