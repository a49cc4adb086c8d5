package cachefs

// Capacity is Statfs without the free space of the disk below: it does no I/O, and leaves Avail 0.
func (fs *FS) Capacity() Statfs {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return Statfs{Size: fs.cfg.Size, Used: fs.used(), Inodes: fs.cfg.Inodes, Files: fs.counters.Inodes}
}
