// Package clusterview caches the view that the node plugin sends to a sidecar or keeper in a cluster.
// A view lists the volumes that the process must serve, the addresses of the keepers on other nodes
// and the certificate of the process.
package clusterview

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/sidecar/podsocket"
)

// Cache holds the latest view from the node plugin. While the plugin is unavailable, that view
// stays in effect. Get and Update bypass the cache.
type Cache struct {
	podsocket.Client
	Credentials identity.Handed
	view        atomic.Pointer[podsocket.View]
	watched     atomic.Bool   // set once the first view has arrived
	viewed      chan struct{} // signaled after each view
}

// New returns a Cache with an empty view. Call Watch to keep the view current.
func New(plugin podsocket.Client) *Cache {
	c := &Cache{Client: plugin, viewed: make(chan struct{}, 1)}
	c.view.Store(&podsocket.View{})
	return c
}

// View returns the latest view. The caller must not modify it.
func (c *Cache) View() *podsocket.View { return c.view.Load() }

// HasView reports whether the node plugin has sent at least one view.
func (c *Cache) HasView() bool { return c.watched.Load() }

// Updates returns a channel that is signaled after each new view. It supports one receiver.
func (c *Cache) Updates() <-chan struct{} { return c.viewed }

// List returns the volumes that this process must serve.
func (c *Cache) List(context.Context) (all []v1alpha1.Volume, _ error) {
	for _, v := range c.view.Load().Volumes {
		all = append(all, v.Clone())
	}
	return all, nil
}

// Assigned returns the view's entry for a volume, or the zero value if this process must not serve
// the volume.
func (c *Cache) Assigned(volume string) podsocket.Assigned {
	for _, v := range c.view.Load().Volumes {
		if v.Name == volume {
			return v
		}
	}
	return podsocket.Assigned{}
}

// watchRetryInterval is the delay after a failed watch. Even a plugin that does not support views
// is retried, because it may be upgraded.
const watchRetryInterval = 10 * time.Second

// Watch keeps the view and the credentials current until ctx is canceled. It calls changed once at
// the start and after each new view.
func (c *Cache) Watch(ctx context.Context, changed func()) error {
	for changed(); ctx.Err() == nil; {
		view, err := c.Client.Watch(ctx, c.view.Load().Version)
		if err == nil {
			err = c.Credentials.Set(view.Certificate, view.Roots)
		}
		if err != nil {
			backoff.Sleep(ctx, watchRetryInterval) // the loop condition checks ctx
			continue
		}
		c.view.Store(&view)
		c.watched.Store(true)
		select {
		case c.viewed <- struct{}{}:
		default:
		}
		changed()
	}
	return nil
}

// Route returns the address at which a member is served. That is the volume's pod if the pod runs
// on the member's node and is connected, and otherwise the keeper of that node.
func (c *Cache) Route(net *transport.Transport, o *v1alpha1.Volume, m *v1alpha1.Member) string {
	if m.Node == o.OwnerNode && !o.Remote {
		if addr := net.Caller(m.Node, o.OwnerPod, o.Name); addr != "" {
			return addr
		}
	}
	return c.view.Load().Keepers[m.Node]
}

// AuthorizePeer returns an error unless peer p may send messages as member m. A certificate is
// valid only for replicas on the node that issued it. A pod that no longer owns the volume is
// rejected, because it could become the Raft leader and the new owner could not reach it.
func AuthorizePeer(p identity.Identity, o *v1alpha1.Volume, m *v1alpha1.Member) error {
	switch {
	case p.Node != m.Node:
		return fmt.Errorf("replica %s of volume %s is on node %s, not on %q", m.Replica, o.Name, m.Node, p.Node)
	case !p.Keeper && (o.Remote || p.Node != o.OwnerNode || p.Pod != o.OwnerPod):
		return fmt.Errorf("volume %s belongs to pod %s on node %s, not to pod %s on node %s",
			o.Name, o.OwnerPod, o.OwnerNode, p.Pod, p.Node)
	}
	return nil
}
