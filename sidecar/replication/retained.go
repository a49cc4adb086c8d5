package replication

// minRetained is the least to which the retained log is limited by the size of a volume.
const minRetained = 4 << 30

// budgetRetained sets the disk space that the log for absent followers may use, given the free
// space. It gets at most half of what would be free without it, so it shrinks to nothing before
// volumes run out. By default it is also limited to a quarter of the volume's content: replaying
// much more than that costs more than a rebuild.
func (g *Group) budgetRetained(free int64) {
	limit, used := g.replica.Peers.RetainBytes, g.log.Retained.Bytes()
	if limit == 0 {
		limit = minRetained
		if s := g.Store(); s != nil && used > minRetained/2 {
			limit = max(limit, s.Counts().ResidentBytes/4)
		}
	}
	g.log.Retained.SetBudget(max(min(limit, (free+used)/2), 0))
}

// trimRetained frees what is no longer needed while nothing is applied. Closing large files takes
// too long for the goroutine that ticks.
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
