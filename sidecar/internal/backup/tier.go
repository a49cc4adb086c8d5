package backup

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
)

// Attach connects a replica to the bucket for snapshot uploads and, in dev mode, for tiering. It
// does nothing if there is no bucket.
func (s *Service) Attach(g *replication.Group, o *v1alpha1.Volume, r *diskdir.Replica, keys *seal.Keys) {
	id, err := pack.ParseVolume(o.UID)
	if s.bucket == nil || err != nil {
		return
	}
	if s.cfg.Relay != nil { // a cluster supports snapshots, but not tiering
		if v := s.ownVolume(o.Name); v == nil || v.spec.Bucket.Class != "" {
			s.attachQueue(g, o, r.Path(), keys, nil)
		}
		return
	}
	name, limit, logger := o.Name, o.EvictAbove, s.cfg.Logger.With("volume", o.Name)
	t, err := cold.Open(cold.Config{
		Replica: g, ID: r.Info().Replica.String(), FS: s.cfg.FS, Dir: r.Path(), Logger: logger,
		Catalogue: &catalogue.Client{Bucket: s.bucket, Volume: id, Keys: keys, Now: s.cfg.Now},
		Name:      strings.TrimPrefix(o.Namespace+"."+name, "default."),
		PeersRoom: g.PeersRoom,
		PeersHot: func(ctx context.Context) []store.Want {
			if s.ownVolume(name) != nil {
				return nil
			}
			return g.PeersHot(ctx)
		},
		Limit: func() int64 {
			if v := s.ownVolume(name); v != nil {
				return v.spec.EvictAbove
			} else if now, ok := s.cfg.Host.Object(name); ok {
				return now.EvictAbove
			}
			return limit
		},
		Members: func(ctx context.Context) (ids []string, _ error) {
			now, err := s.cfg.Objects.Get(ctx, name)
			for _, m := range now.Members {
				ids = append(ids, m.Replica)
			}
			return ids, err
		},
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
	})
	if err != nil {
		logger.Error("cannot read the data that a lazy restore has not downloaded yet; restore the volume again", "err", err)
	}
	s.attachQueue(g, o, r.Path(), keys, t)
	g.AttachTier(s.tiers.Add(name, t))
}

// CheckTier returns an error if some of the volume's data is only in the bucket and no bucket is
// configured. If there is a bucket, CheckTier publishes the eviction threshold in the Volume object
// for the other replicas.
func (v *Volume) CheckTier(ctx context.Context, s *store.Store) error {
	unavailable := v.s.unavailable
	if unavailable == nil {
		if v.claim.Object().EvictAbove == v.spec.EvictAbove {
			return nil
		}
		o, err := v.s.cfg.Host.Modify(ctx, v.claim.Name(), func(o *v1alpha1.Volume) error {
			o.EvictAbove = v.spec.EvictAbove
			return nil
		})
		if err == nil {
			v.claim.Set(o)
		}
		return err
	}
	_, err := v.s.cfg.FS.Stat(filepath.Join(s.Dir(), pack.OriginFile))
	if s.Counts().EvictedBytes > 0 || err == nil && !s.Complete() {
		return fmt.Errorf("some of the volume's data exists only in a bucket, but %w", unavailable)
	}
	if v.spec.EvictAbove > 0 {
		v.s.cfg.Logger.Warn("ignoring evictAbove of the class: no bucket is available, so all data stays on disk",
			"volume", v.claim.Name(), "err", unavailable)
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
