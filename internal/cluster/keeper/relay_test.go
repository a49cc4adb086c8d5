package keeper

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/relay"
)

// relayRig runs a keeper's peer port and relay, with a fake bucket and a fake node plugin.
type relayRig struct {
	t            *testing.T
	ca           *identity.CA
	objects      *faulty.Endpoint
	url, address string
	asked        atomic.Int32
}

func (r *relayRig) access(ca *identity.CA, id identity.Identity) (identity.Access, error) {
	issued, err := ca.Issue(id, 0)
	require.NoError(r.t, err)
	pem, err := issued.PEM()
	return identity.Access{Address: r.address, Certificate: pem, Roots: r.ca.Roots()}, err
}

func (r *relayRig) RelayAccess(context.Context) (identity.Access, error) {
	return r.access(r.ca, identity.Identity{Tenant: relay.Service, Pod: "p"})
}

func (*relayRig) BucketBudget(context.Context, string) (int64, error) { return 0, nil }

func (*relayRig) UsesClass(_ context.Context, tenant, _ string) (bool, error) {
	return tenant == "former", nil
}

func (r *relayRig) Bucket(_ context.Context, class string) (podsocket.Bucket, error) {
	if r.asked.Add(1); class != "backed" && class != "reserved" {
		return podsocket.Bucket{}, podsocket.ErrRefused
	}
	return podsocket.Bucket{URL: r.url, Namespaces: map[string][]string{"reserved": {"shop"}}[class],
		Variables: map[string]string{"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}}, nil
}

func (r *relayRig) of(ca *identity.CA, tenant, class string) *relay.Client {
	return r.as(ca, identity.Identity{Tenant: tenant, Pod: "p"}, class)
}

func (r *relayRig) as(ca *identity.CA, id identity.Identity, class string) *relay.Client {
	return relay.NewClient(func(context.Context) (identity.Access, error) { return r.access(ca, id) },
		func(string) string { return class })
}

func newRelayRig(t *testing.T) *relayRig {
	ca, err := identity.OpenNodeCA(t.TempDir(), "n1", nil)
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	r := &relayRig{t: t, ca: ca, objects: faulty.New(), address: l.Addr().String()}
	server := httptest.NewServer(r.objects)
	r.url = server.URL + "/volumes"
	k := &keeper{cfg: Config{Logger: slog.New(slog.DiscardHandler)}, metrics: newMetrics(), relayed: make(chan net.Conn)}
	k.running.Go(func() { k.route(l) })
	k.running.Go(func() { k.serveRelay(t.Context(), r) })
	t.Cleanup(func() { l.Close(); k.running.Wait(); server.Close() })
	return r
}

// listing adds LIST, which the relay does not support, by reading the bucket directly.
type listing struct {
	*relay.Client
	behind *faulty.Endpoint
}

func (l listing) List(ctx context.Context, folder, token string) ([]bucket.Object, string, error) {
	objects, next, err := l.behind.List(ctx, "tenant/shop/"+folder, token)
	for i := range objects {
		objects[i].Key = strings.TrimPrefix(objects[i].Key, "tenant/shop/")
	}
	return objects, next, err
}

func TestTheRelayIsABucket(t *testing.T) {
	r := newRelayRig(t)
	end := r.of(r.ca, "shop", "backed")
	buckettest.Run(t, listing{end, r.objects})

	large, b := bytes.Repeat([]byte("0123456789"), 1_700_000), bucket.New(end, bucket.Config{})
	_, err := b.PutNew(t.Context(), "large", bucket.Bytes(large))
	require.NoError(t, err)
	got, _, err := b.GetAll(t.Context(), "large", len(large))
	require.NoError(t, err)
	require.True(t, bytes.Equal(large, got), "an object that spans several range requests is intact")
}

// TestFullBucketAllowsReadsAndDeletes starts a keeper while the bucket is over its quota.
func TestFullBucketAllowsReadsAndDeletes(t *testing.T) {
	r, ctx := newRelayRig(t), t.Context()
	content := bucket.Bytes(make([]byte, 100))
	_, err := r.objects.Put(ctx, "tenant/shop/v/1", content, bucket.Condition{})
	require.NoError(t, err)
	r.objects.Fail(faulty.Faults{Quota: 100})
	shop := r.of(r.ca, "shop", "backed")
	_, err = shop.Put(ctx, "v/2", content, bucket.Condition{})
	require.ErrorIs(t, err, bucket.ErrNoRoom)
	_, _, err = shop.Get(ctx, "v/1", make([]byte, 100), 0, "")
	require.NoError(t, err)
	require.NoError(t, shop.Delete(ctx, "v/1"))
	_, err = shop.Put(ctx, "v/2", content, bucket.Condition{})
	require.NoError(t, err)
}

func TestATenantReachesItsOwnPrefixAlone(t *testing.T) {
	r, ctx := newRelayRig(t), t.Context()
	shop, bank := r.of(r.ca, "shop", "backed"), r.of(r.ca, "bank", "backed")
	r.objects.Fail(faulty.Faults{NoIfMatch: true, StaleList: true})
	require.ErrorIs(t, shop.Delete(ctx, "v/1"), bucket.ErrConditions)
	r.objects.Fail(faulty.Faults{})

	_, err := shop.Put(ctx, "v/1", bucket.Bytes([]byte("orders")), bucket.Condition{})
	require.NoError(t, err)
	for key, want := range map[string]error{"v/1": bucket.ErrNotFound, "tenant/shop/v/1": bucket.ErrNotFound,
		"../shop/v/1": bucket.ErrDenied, "v/../../shop/v/1": bucket.ErrDenied, "/v/1": bucket.ErrDenied, "": bucket.ErrDenied} {
		_, _, err := bank.Get(ctx, key, make([]byte, 6), 0, "")
		require.ErrorIs(t, err, want, key)
		_, _ = bank.Put(ctx, key, bucket.Bytes([]byte("other")), bucket.Condition{})
		_ = bank.Delete(ctx, key)
	}
	otherNode, err := identity.OpenNodeCA(t.TempDir(), "n2", nil)
	require.NoError(t, err)
	require.Error(t, r.of(otherNode, "shop", "backed").Delete(ctx, "v/1"))
	require.Equal(t, []string{"tenant/shop/v/1"}, r.objects.Keys())
	require.Equal(t, "orders", string(r.objects.Object("tenant/shop/v/1")))
	require.Less(t, r.asked.Load(), int32(5), "the class is cached")
	require.ErrorIs(t, r.of(r.ca, "shop", "other").Delete(ctx, "v/1"), bucket.ErrNoBucket)
}

// TestReservedClassAcceptsOnlyItsTenantsWrites uses a class with spec.namespaces [shop]. The namespace
// "former" is no longer listed, but still has a volume of the class.
func TestReservedClassAcceptsOnlyItsTenantsWrites(t *testing.T) {
	r, ctx := newRelayRig(t), t.Context()
	put := func(end *relay.Client) error {
		_, err := end.Put(ctx, "v/1", bucket.Bytes([]byte("data")), bucket.Condition{})
		return err
	}
	bank := r.of(r.ca, "bank", "reserved")
	require.ErrorIs(t, put(bank), bucket.ErrDenied)
	require.ErrorIs(t, put(r.as(r.ca, identity.Identity{Tenant: "bank", Pod: relay.Service}, "reserved")), bucket.ErrDenied,
		"a tenant can give a pod the name that the controller uses")
	require.Empty(t, r.objects.Keys())
	require.NoError(t, put(r.of(r.ca, "shop", "reserved")))
	require.NoError(t, put(r.of(r.ca, "former", "reserved")))

	// The controller updates catalogs to delete the snapshots of a namespace that has no volumes left.
	require.NoError(t, put(r.as(r.ca, identity.Identity{Tenant: "bank", Pod: relay.Service, Controller: true}, "reserved")))
	_, err := bank.Head(ctx, "v/1")
	require.NoError(t, err)
	require.NoError(t, bank.Delete(ctx, "v/1"))
}

func TestOnlyTheControllerChecksTheProtection(t *testing.T) {
	r := newRelayRig(t)
	p, err := bucket.CheckProtection(t.Context(), r.of(r.ca, "shop", "backed"))
	require.ErrorIs(t, err, bucket.ErrDenied)
	require.Equal(t, bucket.ProtectionUnknown, p.State)

	controller := r.as(r.ca, identity.Identity{Tenant: "shop", Pod: relay.Service, Controller: true}, "backed")
	p, err = bucket.CheckProtection(t.Context(), controller)
	require.NoError(t, err)
	require.Equal(t, bucket.Unprotected, p.State, "the bucket has no versioning")
	require.Empty(t, r.objects.Keys())
}
