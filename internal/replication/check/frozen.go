package check

import (
	"context"
	"maps"
	"slices"

	"github.com/remora-storage/remora/cachefs/store"
)

// frozen verifies the frozen states, which are snapshots that have not yet been uploaded to the
// bucket.
func (r *replicaCheck) frozen(ctx context.Context) error {
	const lost = "%v: this snapshot is lost; the volume is not affected"
	unreadable := r.store.Freezer.UnreadableFrozen()
	for _, dir := range slices.Sorted(maps.Keys(unreadable)) {
		r.find(dir, "snapshot", "", lost, unreadable[dir])
	}
	for _, f := range r.store.Freezer.Frozen() {
		var bad, cold int
		err := f.Use(func(st *store.FrozenState) (err error) {
			bad, cold, err = st.Verify(ctx)
			return err
		})
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			r.find(f.Dir(), "snapshot", f.Name, lost, err)
		case bad > 0:
			r.find(f.Dir(), "snapshot", f.Name, "is missing %s: the snapshot will be dropped unless a peer or an "+
				"earlier snapshot has the content", count(bad, "block"))
		default:
			r.note(f.Dir(), "snapshot", f.Name, "waiting for upload to the bucket, with %s of cold data", count(cold, "block"))
		}
	}
	return nil
}
