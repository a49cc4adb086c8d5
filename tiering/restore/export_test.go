package restore

// ForgetIndexes evicts all pack indexes, as a full cache would.
func (s *Snapshot) ForgetIndexes() { clear(s.indexes.byPack) }

// CachedIndexes returns the number of pack indexes in memory.
func (s *Snapshot) CachedIndexes() int { return len(s.indexes.byPack) }
