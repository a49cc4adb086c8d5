package cachefs

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// run is the range [from, to) of a file's blocks.
type run struct{ from, to uint64 }

// runs is a sorted list of runs that neither overlap nor touch.
type runs []run

func (all runs) encode() []byte {
	b := make([]byte, 0, 16*len(all))
	for _, r := range all {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, r.from), r.to)
	}
	return b
}

func decodeRuns(b []byte) (runs, error) {
	if len(b) == 0 || len(b)%16 != 0 {
		return nil, fmt.Errorf("%w: fallocate reservation has invalid length %d", meta.ErrMalformed, len(b))
	}
	var all runs
	for ; len(b) > 0; b = b[16:] {
		r := run{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}
		if r.from >= r.to || r.to > MaxFileSize/record.BlockSize || len(all) > 0 && r.from <= all[len(all)-1].to {
			return nil, fmt.Errorf("%w: fallocate reservation has invalid block range %d to %d", meta.ErrMalformed, r.from, r.to)
		}
		all = append(all, r)
	}
	return all, nil
}

// find returns the index of the first run that ends after a block, or len(all).
func (all runs) find(block uint64) int {
	return sort.Search(len(all), func(i int) bool { return all[i].to > block })
}

// within returns the parts of the runs that lie in r.
func (all runs) within(r run) (parts runs) {
	for _, o := range all[all.find(r.from):] {
		if o.from >= r.to {
			break
		}
		parts = append(parts, run{max(o.from, r.from), min(o.to, r.to)})
	}
	return parts
}

// without returns a new list that lacks the blocks of r.
func (all runs) without(r run) runs {
	return slices.Concat(all.within(run{0, r.from}), all.within(run{r.to, MaxFileSize}))
}

// with returns a new list that includes the blocks of r.
func (all runs) with(r run) runs {
	rest := all.without(r)
	from := rest.find(r.from)
	to := from
	if from > 0 && rest[from-1].to == r.from {
		from--
		r.from = rest[from].from
	}
	if to < len(rest) && rest[to].from == r.to {
		r.to = rest[to].to
		to++
	}
	return slices.Replace(rest, from, to, r)
}

// A runSet is stored in pages, so that the cost of a change does not grow with the number of runs.
const (
	pageRuns = 256  // a page with more runs is split
	maxRuns  = 2048 // limit on the runs of a page that cannot be split; they encode to 32 KiB
	maxPages = 8192 // limit on the pages of a file, which one record must be able to delete
)

// runPage is a part of a runSet that is stored under one key.
type runPage struct {
	id   uint16 // below maxPages, and unique within the set
	runs runs
}

// runSet is a set of blocks: non-empty pages in the order of their runs. Neither the list nor its
// pages are ever modified, so a change that fails leaves the set intact.
type runSet []runPage

// find returns the index of the first page that ends after a block, or len(s).
func (s runSet) find(block uint64) int {
	return sort.Search(len(s), func(i int) bool { return s[i].runs[len(s[i].runs)-1].to > block })
}

// has reports whether a block is in the set.
func (s runSet) has(block uint64) bool {
	i := s.find(block)
	return i < len(s) && s[i].runs[s[i].runs.find(block)].from <= block
}

// overlapping returns the indexes [from, to) of the pages whose extent overlaps r.
func (s runSet) overlapping(r run) (from, to int) {
	return s.find(r.from), sort.Search(len(s), func(i int) bool { return s[i].runs[0].from >= r.to })
}

// within returns the parts of the set that lie in r.
func (s runSet) within(r run) (parts []run) {
	from, to := s.overlapping(r)
	for _, p := range s[from:to] {
		parts = append(parts, p.runs.within(r)...)
	}
	return parts
}

// runEdit is the result of a change to a runSet.
type runEdit struct {
	set     runSet
	changed []runPage // the pages to store; a page without runs is to be deleted
}

// edit returns the set with the blocks of r added if add is true, and removed otherwise. The result
// has at most the given number of pages. ok is false if its runs do not fit into them.
func (s runSet) edit(r run, add bool, pages int) (e runEdit, ok bool) {
	from, to := s.overlapping(r)
	if add && from == to && len(s) > 0 { // r lies between pages, and joins the one before it if possible
		from = max(from-1, 0)
		to = from + 1
	}
	e.changed = slices.Clone(s[from:to])
	for i := range e.changed {
		e.changed[i].runs = e.changed[i].runs.without(r)
	}
	if add && len(s) == 0 {
		e.changed = []runPage{{}}
	}
	if len(e.changed) == 0 {
		return runEdit{set: s}, true
	}
	first := &e.changed[0] // the only page that can gain a run
	if add {
		first.runs = first.runs.with(r)
	}
	if len(first.runs) > pageRuns && len(s) < pages {
		half := len(first.runs) / 2
		upper := runPage{id: s.unusedID(), runs: first.runs[half:]}
		first.runs = first.runs[:half]
		e.changed = slices.Insert(e.changed, 1, upper)
	}
	kept := slices.DeleteFunc(slices.Clone(e.changed), func(p runPage) bool { return len(p.runs) == 0 })
	e.set = slices.Concat(s[:from], kept, s[to:])
	return e, len(e.changed[0].runs) <= maxRuns
}

// unusedID returns the lowest ID that no page has.
func (s runSet) unusedID() uint16 {
	var used [maxPages]bool
	for _, p := range s {
		used[p.id] = true
	}
	return uint16(slices.Index(used[:], false))
}
