package cold

// Recalled reports whether the replica no longer depends on the bucket: it has no limit, all of its
// blocks are on disk, and it has released the snapshot that it was restored from.
func (t *Tier) Recalled() bool {
	s := t.cfg.Replica.Store()
	return s != nil && !t.evicts() && t.origin.Load() == nil && s.Counts().EvictedBytes == 0 && t.unpinned.Load()
}
