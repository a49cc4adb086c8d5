package replicas

import (
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/sidecar/podsocket"
)

// BucketBudget implements podsocket.KeeperHandler.
func (h *Handler) BucketBudget(ctx context.Context, tenant string) (int64, error) {
	if h.self.Tenant != "" {
		return 0, podsocket.Refusef("this process may not read the budgets of namespaces")
	}
	namespace, err := h.s.cfg.API.Namespace(ctx, tenant)
	if errors.Is(err, kube.ErrNotFound) {
		return h.s.cfg.Budgets.Bucket, nil
	} else if err != nil {
		return 0, err
	}
	bytes, err := h.s.cfg.Budgets.BucketOf(namespace)
	if err != nil {
		return 0, podsocket.Refusef("%v", err)
	}
	return bytes, nil
}

// MayScrape implements podsocket.KeeperHandler.
func (h *Handler) MayScrape(ctx context.Context, token string) (bool, error) {
	if h.self.Tenant != "" {
		return false, podsocket.Refusef("this process may not review tokens")
	}
	return h.s.cfg.API.MayScrape(ctx, token)
}

// UsesClass implements podsocket.KeeperHandler. It ignores the classes that pods name, because the
// plugin checks a class's namespaces only when it creates a Volume.
func (h *Handler) UsesClass(_ context.Context, tenant, class string) (bool, error) {
	if h.self.Tenant != "" {
		return false, podsocket.Refusef("this process may not query the Volumes of namespaces")
	}
	return slices.ContainsFunc(h.s.ledger.All(), func(r ledger.Record) bool {
		return r.Object.Namespace == tenant && (r.Object.Spec.Class == class || r.Object.Status.Cold.Class == class)
	}), nil
}
