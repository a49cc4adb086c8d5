package snapshots

import (
	"context"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/pack"
)

// awaitTurn lets one snapshot at a time be taken in a namespace, because one snapshot's after hook could
// undo another's before hook. The scheduled snapshots of single workloads are exempt unless they have
// hooks, so that no workload delays another.
func (r *runner) awaitTurn(ctx context.Context, o *v1alpha1.Snapshot) (end func(), _ error) {
	if schedule.PerWorkload(seriesOf(o)) && !hasHooks(o.Spec) {
		return func() {}, nil
	}
	stored, _ := r.taking.LoadOrStore(o.Namespace, semaphore.NewWeighted(1))
	turn := stored.(*semaphore.Weighted)
	return func() { turn.Release(1) }, turn.Acquire(ctx, 1)
}

func hasHooks(s v1alpha1.SnapshotSpec) bool { return len(s.Hooks.Before)+len(s.Hooks.After) > 0 }

// lockVolumes reserves the chosen volumes for a Snapshot, because a volume has only one hold at a time. It
// fails instead of waiting, because the choice would be outdated by then.
func (r *runner) lockVolumes(snapshot string, chosen []group.Pod) (unlock func(), _ error) {
	var locked []pack.Volume
	unlock = func() {
		for _, id := range locked {
			r.busy.Delete(id)
		}
	}
	for _, pod := range chosen {
		for _, v := range pod.Volumes {
			if other, busy := r.busy.LoadOrStore(v.ID, snapshot); !busy {
				locked = append(locked, v.ID)
			} else if other != snapshot { // a pod may list a claim twice
				unlock()
				return nil, fmt.Errorf("waiting for snapshot %s of volume %s", other, v.Name)
			}
		}
	}
	return unlock, nil
}
