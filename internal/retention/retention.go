// Package retention holds the rule of a class's snapshots.keep, which dev mode and clusters share. The
// callers decide which snapshots count, and spare those that are still in use.
package retention

import (
	"cmp"
	"slices"
)

// Member is the snapshot of one volume. A higher number is a later state of that volume. Times are not
// compared, because they may come from the clocks of different nodes.
type Member struct {
	Volume string
	Number uint64
}

// Expired returns the snapshots of which no member is among the newest that its volume keeps, in their
// original order. A snapshot group thus stays for as long as one of its volumes needs it.
func Expired[S any](snapshots []S, members func(S) []Member, keep func(volume string) int) (expired []S) {
	type entry struct {
		snapshot int
		number   uint64
	}
	byVolume := map[string][]entry{}
	for i, s := range snapshots {
		for _, m := range members(s) {
			byVolume[m.Volume] = append(byVolume[m.Volume], entry{i, m.Number})
		}
	}
	kept := make([]bool, len(snapshots))
	for volume, entries := range byVolume {
		slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.number, b.number) })
		for _, e := range entries[max(0, len(entries)-keep(volume)):] {
			kept[e.snapshot] = true
		}
	}
	for i, s := range snapshots {
		if !kept[i] {
			expired = append(expired, s)
		}
	}
	return expired
}

// Each returns the argument keep of Expired for volumes that all keep n snapshots.
func Each(n int) func(volume string) int { return func(string) int { return n } }
