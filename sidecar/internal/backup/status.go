package backup

import (
	"context"

	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume/health"
)

// WithBucketStatus adds the state of tiering and log shipping, upload errors and any bucket outage
// to a volume's status. It probes the bucket only if the volume depends on the bucket continuously,
// or to detect the end of an outage.
func (v *Volume) WithBucketStatus(ctx context.Context, st status.Volume) status.Volume {
	id, err := pack.ParseVolume(v.binding.Object().UID)
	st.Log = v.ShipStatus()
	b := v.s.bucket
	if b == nil || err != nil {
		return st
	}
	if q, err := v.snapshotQueue(); err == nil {
		if waiting := q.Waiting(); len(waiting) > 0 {
			st.SnapshotError = waiting[0].Error
		}
	}
	st.BucketScrub = v.s.BucketScrub(v.binding.Name())
	if t := v.s.tiers.Get(v.binding.Name()); t != nil {
		st.Download = t.Download()
	}
	if st.Tiering = v.tiering(); st.Tiering != nil || st.Log != nil || b.Outage().Err != nil {
		b.Probe(ctx, id.Catalogue())
	}
	if o := b.Outage(); o.Err != nil {
		st.BucketOutage = &status.Outage{Since: o.Since, Error: o.Err.Error()}
	}
	return st
}

// tiering returns nil unless the volume evicts or has data that is only in the bucket.
func (v *Volume) tiering() *status.Tiering {
	t := v.s.tiers.Get(v.binding.Name())
	if t == nil || !t.Tiered() {
		return nil
	}
	content, reads := t.Status(), t.Hits().Recent
	st := &status.Tiering{LocalBytes: uint64(content.Resident), ColdBytes: uint64(content.Evicted + content.Absent),
		Reads: uint64(reads.All), WindowSeconds: int(cold.HitWindow.Seconds())}
	if rate, ok := reads.HitRate(); ok {
		st.HitRate = &rate
	}
	return st
}

// LogHealth returns the state of log shipping for a health report, or nil if the volume's class does
// not ship the log.
func (v *Volume) LogHealth() *health.Log {
	l := v.ShipStatus()
	if l == nil {
		return nil
	}
	return &health.Log{Since: max(l.Since.Unix()+1, 0), Until: max(l.Until.Unix(), 0),
		Gap: l.Gap != "", Failing: l.Error != "" || v.s.unavailable != nil, Fenced: v.FenceErr() != nil}
}
