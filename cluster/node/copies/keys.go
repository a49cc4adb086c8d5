package copies

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/kube"
)

const prefetchEvery = 10 * time.Second

// prefetchKeys caches the keys of the node's replicas. A new plugin pod starts with an empty cache,
// and a running sidecar needs its key again only when it restarts, which may be during an outage of
// the API server or the key service.
func (s *Service) prefetchKeys(ctx context.Context) error {
	for _, r := range s.ledger.All() {
		st := &r.Object.Status
		if s.cfg.PrefetchKey == nil || st.KeyID == "" || st.Phase == v1alpha1.VolumeDeleted || st.Witness == s.cfg.Node ||
			!s.wanted(r) || s.diskOf(r) == "" {
			continue
		}
		// A lost key is reported when a replica opens. Other errors would repeat for every volume.
		if err := s.cfg.PrefetchKey(ctx, r.Object.Volume()); err != nil && !errors.Is(err, kube.ErrNotFound) {
			return err
		}
	}
	return nil
}
