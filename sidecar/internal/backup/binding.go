package backup

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/webhook/spec"
)

// In a cluster, the controller binds a volume to its class's bucket and then sets the eviction
// limits; see rules.reconcileCold. Both reach this process through the node plugin's view.
const (
	// clusterFetchTimeout is how long a cold read waits in a cluster. It equals the default hang
	// budget, so that replacing a keeper is a pause, as replacing a sidecar is.
	clusterFetchTimeout = 10 * time.Minute
	// clusterDeniedTimeout lets a read outlast a key rotation, which reaches a keeper within 30 s.
	clusterDeniedTimeout = 45 * time.Second
	bindingPoll          = time.Second
	bindingTimeout       = time.Minute // how long a restore waits for the controller to bind the volume
	coldEventEvery       = time.Minute
)

// limits returns the eviction limits that apply to a volume now. initial is for a volume that this
// process knows nothing about.
func (s *Service) limits(name string, initial spec.Eviction) spec.Eviction {
	if s.cfg.Relay != nil {
		if a := s.cfg.Cluster.Assigned(name); a.Cold.Bound() {
			return spec.Eviction{Above: a.EvictAbove, After: a.EvictAfter}
		} else if a.UID != "" {
			return spec.Eviction{}
		}
	} else if v := s.ownVolume(name); v != nil {
		return v.spec.Eviction()
	} else if o, ok := s.cfg.Host.Object(name); ok {
		return spec.Eviction{Above: o.EvictAbove, After: o.EvictAfter}
	}
	return initial
}

// evicts reports whether the volume has an eviction limit.
func (v *Volume) evicts() bool {
	return v.s.bucket != nil && v.s.limits(v.binding.Name(), spec.Eviction{}).Enabled()
}

// ColdBucket returns the URL of the bucket if a restore of the volume can be lazy, and "" if the
// restore must download everything. It waits for the controller to bind the volume.
func (v *Volume) ColdBucket(ctx context.Context) string {
	if v.s.bucket == nil {
		return ""
	} else if v.s.cfg.Relay == nil {
		return v.s.cfg.Bucket.URL
	}
	ctx, cancel := context.WithTimeout(ctx, bindingTimeout)
	defer cancel()
	for {
		if a := v.s.cfg.Cluster.Assigned(v.binding.Name()); a.Cold.Bound() && a.Cold.Class == v.spec.Bucket.Class {
			return a.Cold.Bucket
		} else if !backoff.Sleep(ctx, bindingPoll/50) {
			v.s.cfg.Logger.Warn("downloading the whole volume, because the controller has not bound it to the bucket",
				"volume", v.binding.Name())
			return ""
		}
	}
}

// clusterTier is the tier of a replica in a cluster, where most volumes never have cold data.
type clusterTier struct {
	*cold.Tier
	s        *Service
	name     string
	restored bool         // the replica was lazily restored, and may still need its source
	reported atomic.Int64 // when the last event was emitted, in Unix nanoseconds
}

// Run makes no bucket request until the volume depends on a bucket.
func (t *clusterTier) Run(ctx context.Context) {
	for !t.restored && !t.s.cfg.Cluster.Assigned(t.name).Cold.Bound() && t.Status().Evicted == 0 {
		if !backoff.Sleep(ctx, bindingPoll) {
			break
		}
	}
	t.Tier.Run(ctx)
}

// Fetch reports a failed read in an event on the pod, because the application sees only EIO.
func (t *clusterTier) Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) (bool, error) {
	isCold, err := t.Tier.Fetch(ctx, ino, chunk, first, n)
	if err == nil || ctx.Err() != nil || errors.Is(err, context.Canceled) {
		return isCold, err
	}
	last, now := t.reported.Load(), time.Now().UnixNano()
	if now-last > int64(coldEventEvery) && t.reported.CompareAndSwap(last, now) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		// Best effort; the failure is also logged and counted.
		_ = t.s.cfg.Relay.Restored(ctx, t.name, podsocket.Outcome{Failed: true, ColdRead: true,
			Message: fmt.Sprintf("cannot read cold data from the bucket: %v", err)})
	}
	return isCold, err
}

// Recalled reports whether a replica has stopped evicting and has all of its data on disk.
func (s *Service) Recalled(name, replica string) bool {
	if t := s.tiers.Of(name, replica); t != nil {
		return t.Recalled()
	}
	v := s.ownVolume(name)
	return v != nil && v.spec.Bucket.Class == "" // Attach gave the replica no tier
}

// Independent reports whether a replica no longer reads a snapshot that its volume was restored from.
func (s *Service) Independent(name, replica string) bool {
	t := s.tiers.Of(name, replica)
	return t != nil && t.Independent()
}

// Download returns the progress of a replica's lazy restore, or nil if it has none.
func (s *Service) Download(name, replica string) *status.Download {
	if t := s.tiers.Of(name, replica); t != nil {
		return t.Download()
	}
	return nil
}

// PauseDownload keeps a lazy restore from downloading in the background until resume is called.
func (v *Volume) PauseDownload() (resume func()) {
	v.downloadPaused.Store(true)
	return func() { v.downloadPaused.Store(false) }
}
