package replicas

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/cluster/node/kube"
)

const prefetchEvery = 10 * time.Second

// prefetchKeys caches the keys of the node's replicas. A new plugin pod starts with an empty cache,
// and a running sidecar needs its key again only when it restarts, which may be during an outage of
// the API server or the key service.
func (s *Service) prefetchKeys(ctx context.Context) (first error) {
	for _, r := range s.ledger.All() {
		st := &r.Object.Status
		if s.cfg.PrefetchKey == nil || st.KeyID == "" || st.Witness == s.cfg.Node || !s.wanted(r) || s.diskOf(r) == "" {
			continue
		}
		// One unreadable key must not keep the others out of the cache. A lost key is reported when
		// its replica opens.
		if err := s.cfg.PrefetchKey(ctx, r.Object.Volume()); !errors.Is(err, kube.ErrNotFound) {
			first = cmp.Or(first, err)
		}
	}
	return first
}
