package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/sidecar/internal/clusterview"
)

// network carries frames between the tenant's sidecars and keepers.
type network interface {
	Addr() string // address at which peers reach this process
	Close() error
}

// peers connects the replicas in this process to the tenant's other processes. It routes outgoing
// frames, and it is the transport.Handler that authorizes and delivers incoming frames.
type peers struct {
	cfg      *Config
	volumes  *volumeCache
	replicas *replicaSet
	permit   *shutdownPermit
	errs     *errorLog
	trigger  func()                                 // triggers a reconciliation
	listen   func(context.Context) (network, error) // openTransport, except in tests

	ctx context.Context // lifetime of net; set before the first frame can arrive

	mu  sync.Mutex
	net network // nil until first needed
}

// open returns the network, and opens it on first use.
func (p *peers) open(ctx context.Context) (network, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.net != nil {
		return p.net, nil
	}
	if !p.cfg.Networked {
		return nil, errors.New("cannot connect to the volume's other replicas: no certificate (--identity)")
	}
	var err error
	p.ctx = ctx
	p.net, err = p.listen(ctx)
	return p.net, err
}

// current returns the network, or nil if it has not been opened.
func (p *peers) current() network {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.net
}

// openTransport opens the transport and registers its metrics.
func (p *peers) openTransport(ctx context.Context) (network, error) {
	net, err := p.newTransport(ctx)
	if err != nil {
		return nil, err
	}
	if err := p.cfg.Registry.Register(net); err != nil {
		return nil, errors.Join(err, net.Close())
	}
	return net, nil
}

// newTransport opens the transport to the tenant's other processes. In a cluster only keepers
// listen. In dev mode every process listens on a random loopback port.
func (p *peers) newTransport(ctx context.Context) (*transport.Transport, error) {
	if p.cfg.Cluster != nil {
		return transport.Open(ctx, transport.Config{Listener: p.cfg.Listener, TLS: p.cfg.Cluster.Credentials.TLS,
			Self: identity.Identity{Tenant: p.cfg.Tenant, Pod: p.cfg.Pod}, Handler: p, Lost: p.lost, ServeStream: p.cfg.ServeRemote,
			QueueBytes: p.cfg.QueueBytes, Logger: p.cfg.Logger})
	}
	files, err := identity.Open(identity.FilesConfig{Dir: strings.TrimPrefix(p.cfg.Identity, "file:"), Logger: p.cfg.Logger})
	if err != nil {
		return nil, err
	}
	self := files.Identity()
	if self.Tenant != p.cfg.Tenant || self.Pod != p.cfg.Pod {
		return nil, fmt.Errorf("--identity %s is the certificate of %s, but this pod is %s/%s", p.cfg.Identity, self, p.cfg.Tenant, p.cfg.Pod)
	}
	return transport.Open(ctx, transport.Config{Listen: "127.0.0.1:0", TLS: files.TLS, Self: self,
		Handler: p, Lost: p.lost, ServeStream: p.cfg.ServeRemote, QueueBytes: p.cfg.QueueBytes, Logger: p.cfg.Logger})
}

// transport returns the transport, or nil if it has not been opened.
func (p *peers) transport() *transport.Transport {
	net, _ := p.current().(*transport.Transport)
	return net
}

// route returns the transport and the address for a member of a volume. The transport is nil if the
// member is lost or has no known address.
func (p *peers) route(volume string, replica uint64) (*transport.Transport, string) {
	o, members := p.volumes.withMembers(volume)
	m, addr := members[diskdir.ID(replica)], ""
	net := p.transport()
	if net != nil && !m.Lost {
		addr = p.address(net, &o, &m)
	}
	if addr == "" {
		return nil, ""
	}
	return net, addr
}

// address returns where a member is served, or "" if that is unknown.
func (p *peers) address(net *transport.Transport, o *v1alpha1.Volume, m *v1alpha1.Member) string {
	if p.cfg.Cluster == nil {
		return m.Address
	}
	return p.cfg.Cluster.Route(net, o, m)
}

// bulk sends a bulk request to a member of a volume and returns the response stream.
func (p *peers) bulk(ctx context.Context, volume string, r transport.Request) (io.ReadCloser, error) {
	net, addr := p.route(volume, r.To)
	if net == nil {
		return nil, fmt.Errorf("replica %s has no address", diskdir.ID(r.To))
	}
	return net.Bulk(ctx, addr, r)
}

// lost notifies the affected replica groups that the process at addr has exited.
func (p *peers) lost(addr string) {
	gone := map[*Replica]uint64{}
	net := p.transport()
	for _, r := range p.replicas.list() {
		o, members := p.volumes.withMembers(r.volume)
		for id, m := range members {
			pod := transport.CallerAddr(m.Node, o.OwnerPod)
			if id != r.id && (addr == pod && !o.Remote || addr == p.address(net, &o, &m)) {
				gone[r] = uint64(id)
			}
		}
	}
	for r, id := range gone {
		if g, ok := r.open().(*peerGroup); ok {
			g.Gone(id)
		}
	}
}

// Receive delivers an authorized frame to its replica.
func (p *peers) Receive(peer transport.Identity, f transport.Frame) {
	g := p.replicas.peerGroup(f.To)
	if g == nil {
		return // the replica is not open yet; the sender retries
	}
	if err := g.Deliver(f.Kind, f.From, f.Body, f.Buffer); err != nil {
		p.errs.report("message from "+peer.Pod, err)
	}
}

// Drained makes the received records durable, which also sends their acknowledgments.
func (p *peers) Drained() { p.cfg.Disks.Commit() }

// Bulk serves an authorized bulk request.
func (p *peers) Bulk(ctx context.Context, _ transport.Identity, r transport.Request, w io.Writer) error {
	g := p.replicas.peerGroup(r.To)
	if g == nil {
		return errors.New("the requested replica is not open in this process")
	}
	switch r.Kind {
	case permitKind:
		return p.permit.checkAvailable(g.Member())
	case shareKind:
		return p.sendShare(r, w)
	}
	return g.Bulk(ctx, r.Body, w)
}

// Allows is like Authorize, but uses only the cached Volume object.
func (p *peers) Allows(peer transport.Identity, group, from, to uint64) bool {
	return p.allowed(peer, diskdir.ID(group), diskdir.ID(from), diskdir.ID(to)) == nil && peer.Tenant == p.cfg.Tenant
}

// Authorize returns an error unless the peer may send frames as replica from to the local replica
// to. The peer's certificate must name the volume, and the Volume object must show that the peer
// serves that member. In dev mode Authorize rereads the object before it rejects a peer, because
// the cached object may be stale.
func (p *peers) Authorize(peer identity.Identity, group, from, to uint64) error {
	if peer.Tenant != p.cfg.Tenant {
		return fmt.Errorf("tenant %q is not authorized to access tenant %q", peer.Tenant, p.cfg.Tenant)
	}
	err := p.allowed(peer, diskdir.ID(group), diskdir.ID(from), diskdir.ID(to))
	if err == nil || p.cfg.Cluster != nil { // in a cluster, the view keeps the cache current
		return err
	}
	name, known := p.volumes.volumeOf(diskdir.ID(group))
	if !known {
		p.trigger()
		return err
	}
	o, getErr := p.cfg.Objects.Get(p.ctx, name)
	if getErr != nil {
		return err
	}
	p.volumes.put(o)
	return p.allowed(peer, diskdir.ID(group), diskdir.ID(from), diskdir.ID(to))
}

func (p *peers) allowed(peer identity.Identity, group, from, to diskdir.ID) error {
	name, ok := p.volumes.volumeOf(group)
	if !ok {
		return fmt.Errorf("replica group %s does not belong to any volume of tenant %s", group, p.cfg.Tenant)
	}
	if !peer.Keeper && !peer.Has(name) {
		return fmt.Errorf("the certificate of %s/%s does not name volume %s", peer.Tenant, peer.Pod, name)
	}
	o, members := p.volumes.withMembers(name)
	switch m, known := members[from]; {
	case !known:
		return fmt.Errorf("replica %s is not a member of volume %s", from, name)
	case m.Lost:
		return fmt.Errorf("replica %s of volume %s is marked as lost", from, name)
	case p.cfg.Cluster != nil:
		if err := clusterview.AuthorizePeer(peer, &o, &m); err != nil {
			return err
		}
	case m.Pod != peer.Pod:
		return fmt.Errorf("replica %s of volume %s is served by %q, not by %q", from, name, m.Pod, peer.Pod)
	}
	if _, known := members[to]; !known {
		return fmt.Errorf("replica %s is not a member of volume %s", to, name)
	}
	return nil
}
