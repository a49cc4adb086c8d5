package cold

// Independent reports whether the replica needs no snapshot of another volume: it has no absent
// blocks, and has released the snapshot that it was restored from.
func (t *Tier) Independent() bool {
	s := t.cfg.Replica.Store()
	return s != nil && s.Filler.Complete() && t.origin.Load() == nil && !t.originUnreadable
}

// Recalled reports whether the replica no longer depends on the bucket: it is Independent, has no
// limit, and all of its blocks are on disk.
func (t *Tier) Recalled() bool {
	s := t.cfg.Replica.Store()
	return s != nil && t.Independent() && !t.evicts() && s.Counts().EvictedBytes == 0 && t.unpinned.Load()
}
