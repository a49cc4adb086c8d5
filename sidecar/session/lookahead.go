package session

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/remote"
)

// A process that lists a directory of a shared volume and then calls stat for each entry would wait for one
// round trip per file. The lookahead detects such a sweep, and looks up the next names in one request:
//
//  1. A sweep is sweepAfter lookups of consecutive names, in the order of the latest listing or sorted.
//  2. Each result is used at most once, in that order, and only for lookaheadTime.
//  3. An open, a lock or a change by this mount ends the sweep. An open of a file whose lookup was served
//     early makes the kernel look it up again, so close-to-open consistency holds.
const (
	sweepAfter    = 8
	lookaheadTime = 50 * time.Millisecond
	maxListing    = 1 << 14 // names of a listing that are kept; a longer one keeps its latest names
)

// lookahead is the latest listing of a mount, and the sweep through it.
type lookahead struct {
	mu     sync.Mutex
	dir    meta.Ino
	names  []string // in the order of the listing
	sorted []string // the same names; nil until needed

	rest   []string // the names that follow the latest lookup, in the order of the sweep
	streak int      // number of consecutive names that were looked up
	bySort bool     // rest is part of sorted
	steps  uint64   // increases whenever the sweep advances or ends

	attrs   []cachefs.Attr // of the first names in rest
	expires time.Time
}

// listed records a part of a listing.
func (l *lookahead) listed(dir meta.Ino, first bool, entries []meta.CookieEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end(); first || dir != l.dir || len(l.names) >= maxListing {
		l.dir, l.names = dir, nil
	}
	l.sorted = nil
	for _, e := range entries {
		if e.Name != "." && e.Name != ".." {
			l.names = append(l.names, e.Name)
		}
	}
}

// drop ends the sweep.
func (l *lookahead) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end()
}

func (l *lookahead) end() { l.rest, l.attrs, l.streak, l.steps = nil, nil, 0, l.steps+1 }

// next advances the sweep to a name. It returns the attributes of the name if it has them. Otherwise it may
// return the names to look up now, beginning with this one, and the ticket with which to pass them to fill.
func (l *lookahead) next(dir meta.Ino, name string) (a cachefs.Attr, names []string, ticket uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if dir != l.dir {
		return a, nil, 0
	}
	if len(l.rest) == 0 || l.rest[0] != name {
		l.restartAt(name)
	}
	if len(l.rest) == 0 {
		return a, nil, 0
	}
	if l.streak++; len(l.attrs) > 0 && time.Now().Before(l.expires) {
		a, l.attrs = l.attrs[0], l.attrs[1:]
	} else if l.attrs = nil; l.streak >= sweepAfter {
		names = l.rest[:min(len(l.rest), 2*l.streak, remote.MaxLookups)]
	}
	l.rest = l.rest[1:]
	l.steps++
	return a, names, l.steps
}

// restartAt begins a sweep at a name. It alternates between the two orders, until one is right.
func (l *lookahead) restartAt(name string) {
	if l.end(); l.sorted == nil {
		l.sorted = slices.Sorted(slices.Values(l.names))
	}
	i, listed := slices.BinarySearch(l.sorted, name)
	if l.bySort = !l.bySort; listed && l.bySort {
		l.rest = l.sorted[i:]
	} else if listed {
		l.rest = l.names[slices.Index(l.names, name):]
	}
}

// fill keeps the attributes of the names after the one that next was called for, unless anything has happened
// since.
func (l *lookahead) fill(ticket uint64, asked time.Time, attrs []cachefs.Attr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ticket == l.steps {
		l.attrs, l.expires = attrs, asked.Add(lookaheadTime)
	}
}

// lookupAhead serves a lookup that is part of a sweep, and reports whether it has.
func (r remoteWorker) lookupAhead(dir meta.Ino, name string, out *fuse.EntryOut) bool {
	defer r.inodes.beginNaming().Done()
	a, names, ticket := r.w.s.remote.ahead.next(dir, name)
	if len(names) > 0 {
		asked := time.Now()
		reply, status := r.do(&remote.Request{Args: remote.Args{Op: remote.OpLookupAll, Ino: dir}, Data: []byte(strings.Join(names, "\x00"))})
		attrs, err := reply.Attrs()
		if !status.Ok() || err != nil || len(attrs) != len(names) {
			return false
		}
		a = attrs[0]
		r.w.s.remote.ahead.fill(ticket, asked, attrs[1:])
	}
	if a.Ino == 0 || !r.inodes.observeEarly(&a) {
		return false
	}
	r.inodes.named(a.Ino, 0, len(names) == 0)
	return r.fillEntry(&a, dir, out).Ok()
}
