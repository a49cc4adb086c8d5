package cachefs

// Capacity is like Statfs but does not query the free space of the underlying disk. It does no I/O
// and leaves Avail at 0.
func (fs *FS) Capacity() Statfs {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return Statfs{Size: fs.cfg.Size, Used: fs.used(), Inodes: fs.cfg.Inodes, Files: fs.counters.Inodes}
}
