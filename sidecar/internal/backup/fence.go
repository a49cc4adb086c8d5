package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/site"
)

// standbyHeartbeat limits the lag that a standby reports for an idle volume.
const standbyHeartbeat = 10 * time.Second

// writerOf returns the identity with which the processes that serve a volume update its catalog.
func writerOf(o *v1alpha1.Volume) catalogue.Writer {
	return catalogue.Writer{Token: o.Group}
}

// Admit implements cachefs.Log.
func (l *shippedLog) Admit() error {
	if err := l.Group.Admit(); err != nil {
		return err
	}
	return l.gate.Load().Await(context.Background())
}

// Wait implements cachefs.Log. It checks the lease last, because a commit can take longer than the lease.
func (l *shippedLog) Wait(ctx context.Context, seq record.Seq) (telemetry.SpanRef, error) {
	commit, err := l.Group.Wait(ctx, seq)
	if err == nil {
		err = l.gate.Load().Await(ctx)
	}
	return commit, err
}

// FenceLog is StartFence for the owner of a local mount. The volume's log then applies the fence to
// changes and to fsync. At a shutdown, the kernel keeps paused requests for the next sidecar.
func (v *Volume) FenceLog() error {
	fence, err := v.StartFence()
	if fence != nil {
		v.shipped.Load().gate.Store(fence)
	}
	return err
}

// StartFence makes the owner of a volume with standbys watch its site until StopShipping. Call it
// before StartShipping and before serving requests. It returns nil for other volumes.
func (v *Volume) StartFence() (*site.Fence, error) {
	l := v.shipped.Load()
	if l == nil || !v.spec.Standby.Enabled {
		return nil, nil
	}
	fs, token := v.mount.FS(), l.catalog.Writer.Token
	confirm := func(ctx context.Context) error { return v.confirmSite(ctx, *l.catalog) }
	fence := &site.Fence{
		Lease: v.spec.Standby.Lease, Clock: site.Uptime, Logger: v.s.cfg.Logger.With("volume", v.binding.Name()),
		Confirm:  func(ctx context.Context) error { return v.Observe(ctx, "confirm_site", confirm) },
		Recorded: func() (bool, error) { return fs.Superseded(token) },
		Record: func(ctx context.Context) error {
			return abandonOnCancel(ctx, func() error {
				seq, err := fs.MarkSuperseded(token)
				if err == nil {
					_, err = l.Group.Wait(ctx, seq)
				}
				return err
			})
		},
	}
	if err := fence.Load(); err != nil {
		return nil, fmt.Errorf("check whether another site was promoted: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	l.cancelFence = stop
	l.fence.Store(fence)
	l.fencing.Go(func() { fence.Run(ctx) })
	return fence, nil
}

// abandonOnCancel waits for a commit until ctx is canceled. Without a quorum, the commit itself
// blocks until the replica is closed.
func abandonOnCancel(ctx context.Context, commit func() error) error {
	done := make(chan error, 1)
	go func() { done <- commit() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *shippedLog) stopFence() {
	if l.fence.Load() != nil {
		l.cancelFence()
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
	if l := v.shipped.Load(); l != nil && l.fence.Load() != nil {
		return l.fence.Load().Err()
	}
	return nil
}

// Superseded reports whether the volume's writes fail for good, because another site was promoted.
func (v *Volume) Superseded() bool { return errors.Is(v.FenceErr(), catalogue.ErrOtherSite) }
