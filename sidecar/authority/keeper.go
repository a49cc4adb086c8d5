package authority

import "context"

// KeeperHandler is implemented by a Handler that queries the API server for the keeper's parent
// process, which has no access of its own. Its methods return ErrRefused for any other caller.
type KeeperHandler interface {
	// BucketBudget returns the bytes that a tenant may store in a bucket, or 0 if there is no limit.
	// It also returns ErrRefused if the budget is invalid.
	BucketBudget(ctx context.Context, tenant string) (int64, error)
	// MayScrape reports whether a bearer token may read the metrics of all tenants.
	MayScrape(ctx context.Context, token string) (bool, error)
	// UsesClass reports whether a tenant has a Volume of the class on this node. It needs no API server.
	UsesClass(ctx context.Context, tenant, class string) (bool, error)
}

const (
	opBucketBudget = "bucketBudget"
	opMayScrape    = "mayScrape"
	opUsesClass    = "usesClass"
)

func dispatchKeeper(ctx context.Context, d KeeperHandler, r pluginRequest) (a pluginResponse, err error) {
	switch r.Op {
	case opBucketBudget:
		a.Budget, err = d.BucketBudget(ctx, r.Namespace)
	case opUsesClass:
		a.Allowed, err = d.UsesClass(ctx, r.Namespace, r.Class)
	case opMayScrape:
		a.Allowed, err = d.MayScrape(ctx, r.Bearer)
	}
	return a, err
}

// BucketBudget implements KeeperHandler. It does not retry.
func (n Node) BucketBudget(ctx context.Context, tenant string) (int64, error) {
	a, err := n.call(ctx, pluginRequest{Op: opBucketBudget, Namespace: tenant})
	return a.Budget, err
}

// MayScrape implements KeeperHandler. It does not retry.
func (n Node) MayScrape(ctx context.Context, token string) (bool, error) {
	a, err := n.call(ctx, pluginRequest{Op: opMayScrape, Bearer: token})
	return a.Allowed, err
}

// UsesClass implements KeeperHandler. It does not retry.
func (n Node) UsesClass(ctx context.Context, tenant, class string) (bool, error) {
	a, err := n.call(ctx, pluginRequest{Op: opUsesClass, Namespace: tenant, Class: class})
	return a.Allowed, err
}
