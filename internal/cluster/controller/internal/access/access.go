// Package access connects the controller to buckets, sidecars and keepers. The controller has no bucket
// credentials and never connects to a pod, so every request goes through a node plugin or a keeper.
package access

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// Connections replaces the ways in which the controller reaches other processes. In a cluster, all
// fields are nil.
type Connections struct {
	// OpenBucket returns a namespace's part of the bucket of a class, given as a volume.BucketRef. Nil
	// means that requests go through a keeper.
	OpenBucket func(namespace, class string) *bucket.Bucket
	// ListTenants replaces Client.Tenants.
	ListTenants func(ctx context.Context, ref volume.BucketRef) ([]string, error)
	// RefreshKeeper replaces Client.Refresh.
	RefreshKeeper func(ctx context.Context, node, class string) (paused bool, _ error)
	// CallSidecar sends a request to the process that serves a volume on a node. Nil means that it goes
	// through the node plugin.
	CallSidecar func(ctx context.Context, node, namespace string, r snapshotapi.Request) (snapshotapi.Reply, error)
}

// Client is safe for concurrent use.
type Client struct {
	Live      client.Client
	Namespace string              // the namespace in which Remora is installed
	State     func() *rules.State // the latest state of the cluster, read-only
	Keys      *volumekey.Service  // nil without a key service
	// Certificate authenticates the controller to node plugins.
	Certificate tls.Certificate
	Connections

	pruning inventory.Pruning
}

// Relay returns a client for a namespace's part of the bucket of a class, through the keeper of any node
// that has the credentials.
func (c *Client) Relay(namespace, class string) *relay.Client {
	access := func(ctx context.Context) (a identity.Access, _ error) {
		s := c.State()
		nodes := slices.DeleteFunc(s.BucketNodes(volume.BucketRef(class).Class()), func(node string) bool { return !s.HasKeeper(node) })
		if len(nodes) == 0 {
			return a, errors.New("no node has a keeper")
		}
		return callPlugin[identity.Access](ctx, c, nodes[rand.IntN(len(nodes))], health.RelayPath, url.Values{"tenant": {namespace}})
	}
	return relay.NewClient(access, func(string) string { return class })
}

// Bucket is like Relay, with retries as cfg specifies. The bucket can be listed.
func (c *Client) Bucket(namespace, class string, cfg bucket.Config) *bucket.Bucket {
	if c.OpenBucket != nil {
		return c.OpenBucket(namespace, class)
	}
	return bucket.New(relay.Admin{Client: c.Relay(namespace, class)}, cfg)
}

// Store returns the endpoint whose protection is checked for a class. With OpenBucket, there is none.
func (c *Client) Store(class string) bucket.Endpoint {
	if c.OpenBucket != nil {
		return nil
	}
	return c.Relay(c.Namespace, class)
}

// Tenants returns the sorted namespaces that have objects in a bucket. It lists the whole bucket.
func (c *Client) Tenants(ctx context.Context, ref volume.BucketRef, cfg bucket.Config) ([]string, error) {
	if c.ListTenants != nil {
		return c.ListTenants(ctx, ref)
	}
	all, err := relay.Admin{Client: c.Relay(c.Namespace, string(ref))}.Tenants(ctx, cfg)
	return slices.DeleteFunc(all, func(name string) bool { return len(validation.IsDNS1123Label(name)) > 0 }), err
}

// Refresh makes the keeper on a node reread a class; see relay.Admin.Refresh.
func (c *Client) Refresh(ctx context.Context, node, class string) (paused bool, _ error) {
	if c.RefreshKeeper != nil {
		return c.RefreshKeeper(ctx, node, class)
	}
	access := func(ctx context.Context) (identity.Access, error) {
		return callPlugin[identity.Access](ctx, c, node, health.RelayPath, url.Values{"tenant": {c.Namespace}})
	}
	return relay.Admin{Client: relay.NewClient(access, func(string) string { return class })}.Refresh(ctx)
}

// Inventory returns a client for one operation. Its deletions spare what the cluster needs.
func (c *Client) Inventory(namespace, class string) *inventory.Client {
	var owner inventory.Owner
	if state := c.State(); state != nil && state.Tenants[namespace] != nil {
		owner = inventory.Owner{Cluster: state.Site, NamespaceUID: string(state.Tenants[namespace].UID)}
	}
	return &inventory.Client{Owner: owner, Class: volume.BucketRef(class).Class(),
		Tenant: namespace, Bucket: c.Bucket(namespace, class, bucket.Config{}),
		Guard: protection.NewGuard(c.Live, namespace), Pruning: &c.pruning,
		Writer: func(pack.Volume) catalogue.Writer {
			return catalogue.Writer{Cluster: c.State().Site}
		},
		Key: func(ctx context.Context, v inventory.Volume, wrapped [][]byte) ([]byte, error) {
			return c.key(ctx, namespace, string(v.ID), wrapped)
		}}
}

// Sidecar sends a snapshot request to a sidecar or keeper on a node. to names a pod, or a tenant's volume.
func (c *Client) Sidecar(ctx context.Context, node, namespace string, to url.Values, r snapshotapi.Request) (snapshotapi.Reply, error) {
	if c.CallSidecar != nil {
		return c.CallSidecar(ctx, node, namespace, r)
	}
	route := r.Route()
	to.Set("method", route.Method)
	to.Set("path", route.Path)
	return callPlugin[snapshotapi.Reply](ctx, c, node, health.SidecarPath, to)
}

// key returns the key of a tenant's volume. The ID is untrusted, because it comes from the bucket,
// which the tenant's sidecars write to.
func (c *Client) key(ctx context.Context, tenant, id string, wrapped [][]byte) ([]byte, error) {
	for _, namespace := range []string{c.Namespace, v1alpha1.KeysNamespace} {
		var s corev1.Secret
		err := c.Live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: volume.KeySecret(id)}, &s)
		if client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("%w: %w", inventory.ErrKeyLookup, err)
		} else if s.Labels[volume.LabelKeyNamespace] == tenant {
			key, err := c.Keys.Read(ctx, &s)
			if errors.Is(err, volumekey.ErrService) {
				err = fmt.Errorf("%w: %w", inventory.ErrKeyLookup, err)
			}
			return key, err
		}
	}
	var s corev1.Secret
	err := c.Live.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: recoverykey.Secret}, &s)
	if client.IgnoreNotFound(err) != nil {
		return nil, err
	}
	return recoverykey.UnwrapAny(s.Data, tenant, id, wrapped)
}
