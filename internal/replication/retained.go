package replication

// minRetained is the lower bound of the default limit on the retained log.
const minRetained = 4 << 30

// budgetRetained sets the disk space that the log retained for unavailable followers may use, given
// the free space. The retained log gets at most half of the space that would be free without it, so
// it shrinks to nothing before volumes run out of space. By default it is also limited to a quarter
// of the volume's content, or minRetained if that is more: replaying a much longer log costs more
// than a rebuild.
func (g *Group) budgetRetained(free int64) {
	limit, used := g.replica.Peers.RetainBytes, g.log.Retained.Bytes()
	if limit == 0 {
		limit = minRetained
		if s := g.Store(); s != nil && used > minRetained/2 {
			if counts := s.Counts(); counts.Partial {
				limit = max(limit, used)
			} else {
				limit = max(limit, counts.ResidentBytes/4)
			}
		}
	}
	g.log.Retained.SetBudget(max(min(limit, (free+used)/2), 0))
}

// trimRetained frees the unneeded part of the retained log even when no records are being applied.
// It uses a separate goroutine, because closing large files would delay the clock.
func (g *Group) trimRetained() {
	if g.hasClock() && g.log.Retained.Bytes() > 0 && g.trimming.CompareAndSwap(false, true) {
		g.running.Go(func() {
			defer g.trimming.Store(false)
			g.log.Retained.Flush()
		})
	}
}

// dropRetained frees the retained logs of all groups, and reports whether there were any.
func (d *Disk) dropRetained() (freed bool) {
	d.mu.Lock()
	groups := d.groups
	d.mu.Unlock()
	for _, g := range groups {
		freed = g.log.Retained.Drop() || freed
	}
	return freed
}

// RetainedBytes returns the disk space of the log that this replica retains for followers.
func (g *Group) RetainedBytes() int64 { return g.log.Retained.Bytes() }
