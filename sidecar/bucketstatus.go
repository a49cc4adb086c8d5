package sidecar

import (
	"context"
	"net/http"

	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
)

// withBucket adds the shipped log and an outage to a volume's status. It asks the bucket only for a volume
// that needs it all the time, or to see the end of an outage.
func (v *volume) withBucket(ctx context.Context, st status.Volume) status.Volume {
	v.mu.Lock()
	id, err := pack.ParseVolume(v.object.UID)
	v.mu.Unlock()
	st.Log = v.shipStatus()
	b := v.s.snapshots.bucket
	if b == nil || err != nil {
		return st
	}
	if q, err := v.snapshotQueue(); err == nil {
		if waiting := q.Waiting(); len(waiting) > 0 {
			st.SnapshotError = waiting[0].Error
		}
	}
	if v.spec.EvictAbove > 0 || st.Log != nil || st.InBucket > 0 || b.Outage().Err != nil {
		b.Probe(ctx, id.Catalogue())
	}
	if o := b.Outage(); o.Err != nil {
		st.BucketOutage = &status.Outage{Since: o.Since, Error: o.Err.Error()}
	}
	return st
}

// verifyCold answers GET /verify-cold?volume=NAME[&read=true].
func (v *volume) verifyCold(r *http.Request) (any, error) {
	t := v.s.snapshots.tiers.Get(r.FormValue("volume"))
	if t == nil {
		return cold.Verdict{}, nil
	}
	return t.Verify(r.Context(), r.FormValue("read") == "true")
}
