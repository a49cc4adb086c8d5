package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/tiering/bucket"
)

// tenantsFolder is the prefix under which all tenants are stored.
const tenantsFolder = "tenant"

// Admin is a Client with the operations that keepers allow only to the controller.
type Admin struct{ *Client }

// List implements bucket.Lister.
func (a Admin) List(ctx context.Context, folder, token string) ([]bucket.Object, string, error) {
	_, r, err := a.do(ctx, request{Op: "list", Key: folder, Token: token}, nil, nil)
	return r.Objects, r.Token, err
}

// Tenants returns the sorted namespaces that have objects in the bucket. It lists the whole bucket, and
// retries as cfg specifies.
func (a Admin) Tenants(ctx context.Context, cfg bucket.Config) ([]string, error) {
	names := map[string]bool{}
	err := bucket.New(tenantLister(a), cfg).List(ctx, tenantsFolder, func(o bucket.Object) { names[o.Key] = true })
	return slices.Sorted(maps.Keys(names)), err
}

// tenantLister lists tenants instead of objects.
type tenantLister Admin

// List implements bucket.Lister.
func (l tenantLister) List(ctx context.Context, folder, token string) (page []bucket.Object, next string, _ error) {
	_, r, err := l.do(ctx, request{Op: "tenants", Key: folder, Token: token}, nil, nil)
	for _, name := range r.Tenants {
		page = append(page, bucket.Object{Key: name})
	}
	return page, r.Token, err
}

// Refresh makes the keeper reread the class. It reports whether the keeper has paused the writes of the
// class, and none is in progress.
func (a Admin) Refresh(ctx context.Context) (paused bool, _ error) {
	_, r, err := a.do(ctx, request{Op: "refresh", Key: "check"}, nil, nil)
	return r.Paused, err
}

// administer serves the operations of Admin.
func (s *Server) administer(ctx context.Context, caller identity.Identity, r request) (a response, err error) {
	if !caller.Controller {
		return a, fmt.Errorf("%w: only the controller may use the operation %s", bucket.ErrDenied, r.Op)
	}
	if r.Op == "refresh" {
		a.Paused, err = s.Refresh(ctx, r.Class)
		return a, err
	}
	end, err := s.Open(ctx, r.Class)
	if err != nil {
		return a, err
	}
	lister, ok := end.(bucket.Lister)
	if !ok {
		return a, fmt.Errorf("the bucket of class %s cannot be listed", r.Class)
	}
	prefix, folder := prefixOf(caller.Tenant), tenantsFolder
	if r.Op == "list" {
		folder = prefix + r.Key
	}
	objects, next, err := lister.List(ctx, folder, r.Token)
	for _, o := range objects {
		if r.Op == "tenants" {
			tenant, _, _ := strings.Cut(strings.TrimPrefix(o.Key, tenantsFolder+"/"), "/")
			a.Tenants = append(a.Tenants, tenant)
		} else if o.Key = strings.TrimPrefix(o.Key, prefix); validKey.MatchString(o.Key) {
			a.Objects = append(a.Objects, o)
		}
	}
	a.Tenants, a.Token = slices.Compact(a.Tenants), next
	return a, err
}

func prefixOf(tenant string) string { return tenantsFolder + "/" + tenant + "/" }
