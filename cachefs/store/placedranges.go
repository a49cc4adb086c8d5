package store

import (
	"slices"
	"sync"
	"sync/atomic"
)

// placedRanges lists the slots that Place has written since they were last synced. A commit syncs only
// those, so that it does not wait for the blocks that Apply has written, which need no sync before the
// next checkpoint.
type placedRanges struct {
	// applied means that the arena may have dirty pages from Apply.
	applied atomic.Bool

	mu   sync.Mutex
	runs []slotRun
}

// maxPlacedRanges is the number of ranges above which one sync of the whole arena is cheaper.
const maxPlacedRanges = 4

func (p *placedRanges) add(slot uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.runs, func(r slotRun) bool { return r.first <= slot && slot <= r.first+r.count })
	switch {
	case i >= 0:
		p.runs[i].count = max(p.runs[i].count, slot+1-p.runs[i].first)
	case len(p.runs) <= maxPlacedRanges:
		p.runs = append(p.runs, slotRun{first: slot, count: 1})
	}
}

// take removes and returns the ranges. If whole is true, the caller must sync the whole arena instead.
func (p *placedRanges) take() (runs []slotRun, whole bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	runs, p.runs = p.runs, nil
	return runs, len(runs) > maxPlacedRanges || !p.applied.Load()
}
