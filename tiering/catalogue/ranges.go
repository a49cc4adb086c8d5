package catalogue

import "github.com/remora-storage/remora/tiering/pack"

// release makes the newest snapshot, n, release the packs that are not in used. If that would leave more
// than limit ranges, the snapshot keeps the unused packs that are close to used ones.
func release(packs []pack.Held, n pack.Number, used []pack.Info, limit int) (after []pack.Held) {
	for shift := 0; ; shift += 2 {
		named := map[pack.ID]bool{}
		for i := range used {
			named[pack.ID{Upload: used[i].ID.Upload, N: used[i].ID.N >> shift}] = true
		}
		after = split(packs, n, func(id pack.ID) bool { return named[pack.ID{Upload: id.Upload, N: id.N >> shift}] })
		if len(after) <= max(limit, len(packs)) { // at the latest once the shift leaves no bits
			return after
		}
	}
}

// split makes the newest snapshot, n, release the packs for which keep returns false.
func split(packs []pack.Held, n pack.Number, keep func(pack.ID) bool) (after []pack.Held) {
	for _, h := range packs {
		for id := range h.IDs() {
			until := h.Until
			if until == n && !keep(id) {
				until = n - 1
			}
			if k := len(after) - 1; id.N > h.First && after[k].Until == until {
				after[k].End++
				continue
			}
			one := pack.Range{Upload: id.Upload, First: id.N, End: id.N + 1}
			after = append(after, pack.Held{Range: one, Until: until})
		}
	}
	return after
}
