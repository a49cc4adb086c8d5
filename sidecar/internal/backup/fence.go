package backup

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/recordlog"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/site"
)

const (
	// standbyHeartbeat limits the lag that a standby reports for an idle volume.
	standbyHeartbeat = 10 * time.Second
	leasePoll        = 20 * time.Millisecond
)

// writerOf returns the identity with which the processes that serve a volume update its catalog.
func writerOf(o *v1alpha1.Volume) catalogue.Writer {
	return catalogue.Writer{SiteID: pack.SiteID{Token: o.Group}}
}

// gate holds back the changes and acknowledgments of an owner whose site may have been replaced.
type gate struct {
	site.Fence
	aborted <-chan struct{}
	stop    context.CancelFunc
}

// await blocks while the lease is expired. g may be nil.
func (g *gate) await(ctx context.Context) error {
	for g != nil {
		if err := g.Err(); !errors.Is(err, site.ErrLeaseExpired) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-g.aborted:
			return recordlog.ErrFenced
		case <-time.After(leasePoll):
		}
	}
	return nil
}

// Admit implements cachefs.Log.
func (l *shippedLog) Admit() error {
	if err := l.Group.Admit(); err != nil {
		return err
	}
	return l.gate.Load().await(context.Background())
}

// Wait implements cachefs.Log. It checks the lease last, because a commit can take longer than the lease.
func (l *shippedLog) Wait(ctx context.Context, seq record.Seq) (telemetry.SpanRef, error) {
	commit, err := l.Group.Wait(ctx, seq)
	if err == nil {
		err = l.gate.Load().await(ctx)
	}
	return commit, err
}

// StartFence makes the owner of a volume with standbys watch its site until StopShipping. Call it before
// serving requests. Those that wait for the lease fail once aborted, which may be nil, is closed.
func (v *Volume) StartFence(aborted <-chan struct{}) {
	l := v.shipped.Load()
	if l == nil || !v.spec.Standby.Enabled {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	confirm := func(ctx context.Context) error { return v.confirmSite(ctx, *l.catalog) }
	g := &gate{aborted: aborted, stop: stop, Fence: site.Fence{Lease: v.spec.Standby.Lease, Clock: site.Uptime,
		Confirm: func(ctx context.Context) error { return v.Observe(ctx, "confirm_site", confirm) }}}
	l.gate.Store(g)
	l.fencing.Go(func() { g.Run(ctx, v.s.cfg.Logger.With("volume", v.binding.Name())) })
}

func (l *shippedLog) stopFence() {
	if g := l.gate.Load(); g != nil {
		g.stop()
		l.fencing.Wait()
	}
}

// confirmSite reads the site's token. In a cluster, the catalog gets its first site only after the
// controller has found that all replicas can read it. In dev mode, the token also names the cluster.
func (v *Volume) confirmSite(ctx context.Context, catalog catalogue.Client) error {
	o := v.binding.Object()
	if catalog.Writer.Cluster = o.Group; v.s.cfg.Relay != nil {
		catalog.Writer.Cluster = v.s.cfg.Cluster.Assigned(o.Name).Site
	}
	return catalog.Confirm(ctx, pack.SiteSettings{Lease: v.spec.Standby.Lease, Size: o.Size, FS: v.spec.FSType})
}

// FenceErr returns why the volume's site does not let it acknowledge writes now, or nil.
func (v *Volume) FenceErr() error {
	if l := v.shipped.Load(); l != nil && l.gate.Load() != nil {
		return l.gate.Load().Err()
	}
	return nil
}
