package restorer

import (
	"context"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/volume/report"
)

const progressEvery = 10 * time.Second

// logProgress logs the progress of a full restore until stop is called.
func (v *Volume) logProgress(ctx context.Context, s *restore.Snapshot) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var logging sync.WaitGroup
	logging.Go(func() {
		for began := time.Now(); backoff.Sleep(ctx, progressEvery); {
			var d report.Download
			if d.Total, d.Remaining = s.FillProgress(); d.Remaining == 0 {
				continue
			}
			if d.Rate = int64(float64(d.Total-d.Remaining) / time.Since(began).Seconds()); d.Rate > 0 {
				d.ETASeconds = d.Remaining/d.Rate + 1
			}
			v.cfg.Logger.Info("downloading the snapshot", "volume", v.binding.Name(), "progress", d.Progress())
		}
	})
	return func() { cancel(); logging.Wait() }
}
