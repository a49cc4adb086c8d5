package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// lastSegmentTimeout limits the upload of the last log segment at shutdown. During an upgrade,
// applications are blocked for that time too.
const lastSegmentTimeout = 2 * time.Second

// shippedLog wraps a volume's log to pass applied records to the shipper. Only volumes whose class
// sets ship use the wrapper.
type shippedLog struct {
	*replication.Group
	shipper *ship.Shipper
	stop    context.CancelFunc // nil until the shipper is started
	running sync.WaitGroup

	catalog     *catalogue.Client
	fence       atomic.Pointer[site.Fence] // nil without StartFence
	gate        atomic.Pointer[site.Fence] // nil without FenceLog
	cancelFence context.CancelFunc
	fencing     sync.WaitGroup
}

// OnApplied registers a callback for applied records, and also passes the records to the shipper.
func (l *shippedLog) OnApplied(applied func([]*record.Record)) {
	l.Group.OnApplied(func(records []*record.Record) {
		applied(records)
		l.shipper.Take(records)
	})
}

// WrapLog returns the log that the volume's file system writes to: g itself, or a wrapper if the
// class enables log shipping. Call WrapLog after the owner's epoch has begun.
func (v *Volume) WrapLog(g *replication.Group, keys *seal.Keys) (cachefs.Log, error) {
	if v.spec.Ship == 0 {
		return g, nil
	}
	o, s := v.binding.Object(), v.s
	logger := s.cfg.Logger.With("volume", o.Name)
	id, err := pack.ParseVolume(o.UID)
	if err = errors.Join(err, s.unavailable); err != nil && v.spec.Standby.Enabled {
		return nil, fmt.Errorf("the class sets standby, but %w", err)
	} else if err != nil {
		logger.Warn("log shipping is disabled although the class sets ship", "err", err)
		return g, nil
	}
	catalog := &catalogue.Client{Bucket: s.bucket, Volume: id, Keys: keys, Now: s.cfg.Now, Writer: writerOf(&o)}
	var heartbeat time.Duration
	var confirm func(context.Context) error
	if v.spec.Standby.Enabled {
		confirm = func(ctx context.Context) error { return v.shipped.Load().fence.Load().Renew(ctx) }
		heartbeat = standbyHeartbeat - time.Second // the tick that ends the interval may come early
	}
	shipper, err := ship.New(ship.Config{
		Catalogue: catalog, Heartbeat: heartbeat, Confirm: confirm,
		Name: o.Namespace + "/" + o.Name, Store: g.Store().Exporter, Every: v.spec.Ship, Keep: v.spec.ShipKeep,
		Now: s.cfg.Now, Rand: s.cfg.Rand, Logger: logger, Settle: g.Settle,
		Snapshot: func(ctx context.Context) error {
			_, err := v.snapshot(ctx, snapshot.Request{Automatic: true})
			return err
		},
		Observe: func(ctx context.Context, operation string, work func(context.Context) error) error {
			return s.observed.Do(ctx, o.Name, operation, work)
		},
	})
	if err != nil {
		return nil, fmt.Errorf("set up log shipping: %w", err)
	}
	v.shipped.Store(&shippedLog{Group: g, shipper: shipper, catalog: catalog})
	return v.shipped.Load(), nil
}

// StartShipping starts log shipping, if enabled. Shipping continues until StopShipping, even if ctx
// is canceled.
func (v *Volume) StartShipping(ctx context.Context) {
	if l := v.shipped.Load(); l != nil {
		ctx, l.stop = context.WithCancel(context.WithoutCancel(ctx))
		l.running.Go(func() { l.shipper.Run(ctx) })
	}
}

// StopShipping stops log shipping and tries to upload the last segment.
func (v *Volume) StopShipping() {
	l := v.shipped.Load()
	if l == nil {
		return
	}
	defer l.stopFence()
	if l.stop == nil {
		return
	}
	l.stop()
	l.running.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), lastSegmentTimeout)
	defer cancel()
	syncing, synced := context.WithTimeout(ctx, lastSegmentTimeout/2)
	defer synced()
	_ = abandonOnCancel(syncing, func() error { return v.mount.FS().Sync(syncing, &cachefs.Caller{}) })
	if err := l.shipper.Flush(ctx); err != nil {
		v.s.cfg.Logger.Warn("cannot upload the last log segment before shutdown", "volume", v.binding.Name(), "err", err)
	}
}

// renewBase makes the shipped log of a volume, if it has one, build on the full snapshot n.
func (s *Service) renewBase(volume string, n pack.Number) {
	if shipper := s.Shippers()[volume]; shipper != nil {
		shipper.RenewBase(n)
	}
}

// ShipStatus returns the state of log shipping, or nil if the volume's log is not shipped.
func (v *Volume) ShipStatus() *status.Log {
	l := v.shipped.Load()
	if l == nil {
		if unavailable := v.s.unavailable; v.spec.Ship > 0 && unavailable != nil {
			return &status.Log{Gap: unavailable.Error()}
		}
		return nil
	}
	st := l.shipper.Status()
	log := &status.Log{Since: st.Since, Until: st.Until, Queued: uint64(st.Queued), Gap: st.Gap, Gaps: uint64(st.Gaps)}
	if v.Superseded() {
		// The new site may have continued from any earlier time.
		return &status.Log{Queued: log.Queued, Gaps: log.Gaps, Error: v.FenceErr().Error(), Superseded: true}
	} else if err := errors.Join(v.FenceErr(), st.Err); err != nil {
		log.Error = err.Error()
	}
	return log
}

// Shippers returns the active log shippers, by volume name.
func (s *Service) Shippers() map[string]*ship.Shipper {
	all := map[string]*ship.Shipper{}
	for _, v := range s.owned() {
		if l := v.shipped.Load(); l != nil {
			all[v.binding.Name()] = l.shipper
		}
	}
	return all
}
