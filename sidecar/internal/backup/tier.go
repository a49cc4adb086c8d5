package backup

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/webhook/spec"
)

// Attach connects a replica to the bucket for snapshot uploads and tiering. It does nothing if there
// is no bucket.
func (s *Service) Attach(g *replication.Group, o *v1alpha1.Volume, r *diskdir.Replica, keys *seal.Keys) {
	id, err := pack.ParseVolume(o.UID)
	if s.bucket == nil || err != nil {
		return
	}
	if v := s.ownVolume(o.Name); s.cfg.Relay != nil && v != nil && !o.KeeperOwned() && v.spec.Bucket.Class == "" && !UsesBucket(g.Store(), s.cfg.FS) {
		return
	}
	if err := s.cfg.FS.RemoveAll(filepath.Join(r.Path(), revertStaging)); err != nil {
		s.cfg.Logger.Warn("cannot remove the files of an interrupted revert", "volume", o.Name, "err", err)
	}
	cfg := s.tierConfig(g, o)
	cfg.ID, cfg.Dir = r.Info().Replica.String(), r.Path()
	cfg.Catalogue = &catalogue.Client{Bucket: s.bucketFor(o.Name), Volume: id, Keys: keys, Now: s.cfg.Now, Writer: writerOf(o)}
	t, err := cold.Open(cfg)
	if err != nil {
		cfg.Logger.Error("cannot read the data that a lazy restore has not downloaded yet; restore the volume again", "err", err)
	}
	s.attachQueue(g, o, r.Path(), keys, t)
	s.attachScrubber(g, o.Name, cfg.Catalogue)
	if s.tiers.Add(o.Name, t); s.cfg.Relay == nil {
		g.AttachTier(t)
		return
	}
	_, err = s.cfg.FS.Stat(filepath.Join(r.Path(), pack.OriginFile))
	g.AttachTier(&clusterTier{Tier: t, s: s, name: o.Name, restored: err == nil})
}

// tierConfig returns the settings of a tier that do not depend on the replica's directory.
func (s *Service) tierConfig(g *replication.Group, o *v1alpha1.Volume) cold.Config {
	name, initial := o.Name, spec.Eviction{Above: o.EvictAbove, After: o.EvictAfter}
	cfg := cold.Config{
		Replica: g, FS: s.cfg.FS, Logger: s.cfg.Logger.With("volume", name),
		Name:      strings.TrimPrefix(o.Namespace+"."+name, "default."),
		PeersRoom: g.PeersRoom,
		MayDownload: func() bool {
			v := s.ownVolume(name)
			return (v == nil || !v.downloadPaused.Load()) && g.MayDownload()
		},
		PeersHot: func(ctx context.Context) []store.Want {
			if s.ownVolume(name) != nil {
				return nil
			}
			return g.PeersHot(ctx)
		},
		Limit: func() int64 { return s.limits(name, initial).Above },
		After: func() time.Duration { return s.limits(name, initial).After },
		Upload: func(ctx context.Context) (bool, error) {
			v := s.ownVolume(name)
			if v == nil {
				return false, nil
			}
			return v.snapshotForEviction(ctx)
		},
		Observe: func(ctx context.Context, operation string, work func(context.Context) error) error {
			return s.observed.Do(ctx, name, operation, work)
		},
	}
	if s.cfg.Relay != nil {
		// Members stays nil: the node's list may be stale, so the controller drops the pins of
		// removed replicas.
		cfg.Timeout, cfg.DeniedTimeout = clusterFetchTimeout, clusterDeniedTimeout
		return cfg
	}
	cfg.SharedDir = s.cfg.KeyDir
	cfg.Members = func(ctx context.Context) (ids []string, _ error) {
		now, err := s.cfg.Objects.Get(ctx, name)
		for _, m := range now.Members {
			ids = append(ids, m.Replica)
		}
		return ids, err
	}
	return cfg
}

// UsesBucket reports whether some of a store's blocks are only in a bucket. The store may be nil.
func UsesBucket(s *store.Store, fs disk.FS) bool {
	if s == nil {
		return false
	}
	_, err := fs.Stat(filepath.Join(s.Dir(), pack.OriginFile))
	return s.Counts().EvictedBytes > 0 || err == nil && !s.Filler.Complete()
}

// CheckTier returns an error if some of the volume's data is only in the bucket and no bucket is
// configured. In dev mode, which has no controller, CheckTier also publishes the eviction limits in
// the Volume object for the other replicas.
func (v *Volume) CheckTier(ctx context.Context, s *store.Store) error {
	unavailable := v.s.unavailable
	if unavailable == nil {
		limits, known := v.spec.Eviction(), v.binding.Object()
		if v.s.cfg.Relay != nil || known.EvictAbove == limits.Above && known.EvictAfter == limits.After {
			return nil
		}
		o, err := v.s.cfg.Host.Modify(ctx, v.binding.Name(), func(o *v1alpha1.Volume) error {
			o.EvictAbove, o.EvictAfter = limits.Above, limits.After
			return nil
		})
		if err == nil {
			v.binding.Set(o)
		}
		return err
	}
	if UsesBucket(s, v.s.cfg.FS) {
		return fmt.Errorf("some of the volume's data exists only in a bucket, but %w", unavailable)
	}
	if v.spec.Eviction().Enabled() {
		v.s.cfg.Logger.Warn("ignoring evictAbove and evictAfter of the class: no bucket is available, so all data stays on disk",
			"volume", v.binding.Name(), "err", unavailable)
	}
	return nil
}

// InBucket returns how many bytes of a volume the local replica would have to fetch from the
// bucket.
func (s *Service) InBucket(name string) uint64 {
	if t := s.tiers.Get(name); t != nil {
		st := t.Status()
		return uint64(st.Evicted + st.Absent)
	}
	return 0
}

// VerifyCold serves GET /verify-cold?volume=NAME[&read=true], which checks the volume's evicted
// data in the bucket.
func (v *Volume) VerifyCold(r *http.Request) (any, error) {
	t := v.s.tiers.Get(r.FormValue("volume"))
	if t == nil {
		return cold.Verdict{}, nil
	}
	return t.Verify(r.Context(), r.FormValue("read") == "true")
}
