package replicas

import (
	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
)

// reportScrub records the events for what has changed in a replica's bucket scrub since the process's
// previous report. A repair can begin and end between two reports.
func (h *Handler) reportScrub(o *v1alpha1.VolumeObject, r *health.Replica) {
	now, before := r.BucketScrub, &report.BucketScrub{}
	for _, last := range h.s.reports.Latest(h.process).Replicas {
		if last.ID == r.ID && last.BucketScrub != nil {
			before = last.BucketScrub
		}
	}
	found := now.Found - before.Found
	if found > 0 {
		h.s.volumeEvent(o, true, "PacksLost", "%d pack(s) in the bucket are missing or corrupt, so the snapshots that use "+
			"them may not restore; new snapshots upload that content again", found)
	}
	switch {
	case now.Irreparable && !before.Irreparable:
		text, fix := now.Problem()
		h.s.volumeEvent(o, true, "PackRepairFailed", "%s; fix: %s", text, fix)
	case now.Lost == 0 && (found > 0 || before.Lost > 0):
		h.s.volumeEvent(o, false, "PacksRepaired", "the newest snapshot uses no missing or corrupt pack")
	}
}
