package sidecar

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/replication"
	"github.com/remora-storage/remora/sidecar/replication/members"
	"github.com/remora-storage/remora/sidecar/replication/transport"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
)

// openNetwork opens the way to the tenant's other processes. In a cluster keepers alone listen; in dev mode all
// do, at any port of this machine.
func openNetwork(h *host) (*transport.Transport, error) {
	if h.cluster != nil {
		return transport.Open(h.ctx, transport.Config{Listener: h.cfg.Peers, TLS: h.cluster.credentials.TLS,
			Self: identity.Identity{Tenant: h.cfg.Namespace, Pod: h.cfg.Pod}, Handler: handler{h}, Lost: h.lost,
			Logger: h.cfg.Logger})
	}
	files, err := identity.Open(identity.FilesConfig{Dir: strings.TrimPrefix(h.cfg.Identity, "file:"), Logger: h.cfg.Logger})
	if err != nil {
		return nil, err
	}
	self := files.Identity()
	if self.Tenant != h.cfg.Namespace || self.Pod != h.cfg.Pod {
		return nil, fmt.Errorf("--identity %s is the certificate of %s, and this is %s/%s", h.cfg.Identity, self, h.cfg.Namespace, h.cfg.Pod)
	}
	return transport.Open(h.ctx, transport.Config{Listen: "127.0.0.1:0", TLS: files.TLS, Self: self, Handler: handler{h}, Lost: h.lost, Logger: h.cfg.Logger})
}

// handler answers the transport.
type handler struct{ h *host }

func (a handler) Authorize(p transport.Identity, group, from, to uint64) error {
	return a.h.authorize(p, group, from, to)
}

func (a handler) Receive(p transport.Identity, f transport.Frame) {
	g := a.h.peerGroup(f.To)
	if g == nil {
		return // not open yet: it is sent again
	}
	if err := g.Deliver(f.Kind, f.From, f.Body); err != nil {
		a.h.say("message from "+p.Pod, err)
	}
}

// Drained makes durable what was received, and answers.
func (a handler) Drained() { a.h.disks.commit() }

// Allows is Authorize without looking at the object again.
func (a handler) Allows(p transport.Identity, group, from, to uint64) bool {
	return a.h.allowed(p, diskdir.ID(group), diskdir.ID(from), diskdir.ID(to)) == nil && p.Tenant == a.h.cfg.Namespace
}

func (a handler) Bulk(ctx context.Context, _ transport.Identity, r transport.Request, w io.Writer) error {
	g := a.h.peerGroup(r.To)
	if g == nil {
		return errors.New("the replica is not open here")
	}
	if r.Kind == leaveKind {
		return a.h.stays(g.Member())
	}
	return g.Bulk(ctx, r.Body, w)
}

// lost tells the groups that the process at an address has ended.
func (h *host) lost(addr string) {
	gone := map[*hosted]uint64{}
	h.mu.Lock()
	net, _ := h.net.(*transport.Transport)
	for _, r := range h.hosted {
		for id, m := range h.byID[r.volume] {
			pod := transport.CallerAddr(m.Node, h.objects[r.volume].OwnerPod)
			if id != r.id && (addr == pod || addr == h.addressLocked(net, r.volume, &m)) {
				gone[r] = uint64(id)
			}
		}
	}
	h.mu.Unlock()
	for r, id := range gone {
		if g, ok := r.open().(*peerGroup); ok {
			g.Gone(id)
		}
	}
}

// peerGroup is a replica's part of its group.
type peerGroup struct {
	*replication.Group
}

func (h *host) peerGroup(to uint64) *peerGroup {
	h.mu.Lock()
	r := h.hosted[diskdir.ID(to)]
	h.mu.Unlock()
	if r == nil {
		return nil
	}
	g, _ := r.open().(*peerGroup)
	return g
}

// full is how little room makes a replica's disk full in status: a request of the kernel may bring half of it.
const full = 2 << 20

// Member is what the replica knows of itself.
func (g *peerGroup) Member() memberStatus {
	st := g.Status()
	m := memberStatus{Applied: uint64(st.Applied), Committed: uint64(st.Committed), Err: st.Err, Replacing: st.ReplacingState, Replaced: st.Replaced}
	if of := st.Group; of != nil {
		m.Leader, m.Term, m.Last, m.LastTerm = of.Leader, of.Term, of.Last, of.LastTerm
		m.CaughtUp = of.Known && m.Applied >= of.Settled
		m.Behind = max(of.Target, m.Applied) - m.Applied
	}
	if st.Witness != nil {
		m.Kept = st.Witness.Bytes
	}
	m.Filled, m.Unfilled, m.WentAlone = g.Filled(), g.Unfilled(), g.WentAlone()
	m.Missing = g.FillStatus().AbsentBytes
	room, known := g.RoomHere()
	if p, ok := g.Progress(); ok {
		m.CatchUp = &status.CatchUp{Remaining: p.Remaining, Rate: p.Rate, ETASeconds: int64(p.ETA.Seconds())}
	}
	m.Excluded = st.Space.Excluded
	m.Full = known && room < full || m.Excluded
	return m
}

// openGroup opens the replica's part of its group.
func openGroup(_ context.Context, h *host, r *hosted, what opening) (hostedGroup, error) {
	peers := h.peersOf(r.volume, what.replica)
	peers.Force = what.object.Survivor == r.id.String()
	peers.Witness, peers.KeepBytes = r.witness, h.cfg.WitnessBytes
	if o := &what.object; !o.Several() || o.Phase == v1alpha1.VolumeBootstrapping && o.Member(r.id.String()).Votes() {
		for _, m := range o.Members {
			if !m.Votes() {
				continue // it came later
			}
			id, err := diskdir.ParseID(m.Replica)
			if err != nil {
				return nil, errors.Join(fmt.Errorf("volume object: %w", err), what.replica.Close())
			}
			peers.Founders = append(peers.Founders, uint64(id))
		}
	}
	g, err := what.disk.disk.OpenGroup(replication.GroupConfig{Replica: what.replica, Keys: what.keys, Trace: h.traceOf(r.volume), Logger: h.cfg.Logger.With("volume", r.volume), Peers: peers})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w; %w", err, errOnlyOnce), what.replica.Close())
	}
	return &peerGroup{g}, nil
}

// peersOf is how a replica reaches the others of its volume, and learns of them from the object.
func (h *host) peersOf(volume string, replica *diskdir.Replica) *replication.PeersConfig {
	info := replica.Info()
	header := func(kind uint8, to uint64) transport.Header {
		return transport.Header{Kind: kind, Group: uint64(info.Group), From: uint64(info.Replica), To: to}
	}
	return &replication.PeersConfig{
		SendSummed: func(to uint64, kind uint8, sums []func(int) uint32, parts ...[]byte) {
			if net, addr := h.route(volume, to); net != nil {
				head := header(kind, to)
				head.Sums = sums
				net.Queue(addr, head, parts...)
			}
		},
		Flush: func(to uint64) {
			if net, addr := h.route(volume, to); net != nil {
				net.Flush(addr)
			}
		},
		Fetch: func(ctx context.Context, from uint64, request []byte) (io.ReadCloser, error) {
			head := header(bulkKind, from)
			return h.bulk(ctx, volume, transport.Request{Kind: head.Kind, Group: head.Group, From: head.From, To: head.To, Body: request})
		},
		Members:     func() []members.Member { return h.wantedMembers(volume) },
		Node:        func(replica uint64) string { return h.nodeOf(volume, replica) },
		Failed:      h.look,
		RebuildRate: func() int64 { return h.rebuildRate(volume).BytesPerSecond() },
		Copies: func() int {
			o, _ := h.object(volume)
			return o.Voters()
		},
		Changed: func(index uint64, voters, learners []uint64, leads bool) {
			if o, _ := h.object(volume); !leads || !o.Several() {
				h.look()
				return
			}
			if err := h.changed(h.ctx, volume, index, voters, learners); err != nil && h.ctx.Err() == nil {
				h.cfg.Logger.Warn("the Volume object does not know the group's members yet; it is told again", "volume", volume, "err", err)
			}
		},
	}
}

// rebuildRate returns the Volume's setting, or else that of this process.
func (h *host) rebuildRate(volume string) v1alpha1.Rate {
	if h.cluster == nil {
		return h.cfg.RebuildRate
	}
	return cmp.Or(h.cluster.assigned(volume).RebuildRate, h.cfg.RebuildRate)
}

// bulkKind is a group's own bulk request: what it asks is in its body.
const bulkKind = 1

// wantedMembers are the members that the object names, for the group's leader.
func (h *host) wantedMembers(volume string) []members.Member {
	var all []members.Member
	for _, m := range h.members(volume) {
		if id, err := diskdir.ParseID(m.Replica); err == nil {
			all = append(all, members.Member{ID: uint64(id), Role: m.Role, Filled: m.Filled, Witness: m.Witness})
		}
	}
	return all
}

// route is what carries frames to a member of a volume, and where that is served; nil if it is nowhere.
func (h *host) route(volume string, replica uint64) (*transport.Transport, string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	m, addr := h.byID[volume][diskdir.ID(replica)], ""
	net, ok := h.net.(*transport.Transport)
	if ok && !m.Lost {
		addr = h.addressLocked(net, volume, &m)
	}
	if addr == "" {
		return nil, ""
	}
	return net, addr
}

func (h *host) addressLocked(net *transport.Transport, volume string, m *v1alpha1.Member) string {
	if h.cluster == nil {
		return m.Address
	}
	o := h.objects[volume]
	return h.cluster.route(net, &o, m)
}

// transport is what carries frames; nil while none was needed.
func (h *host) transport() *transport.Transport {
	h.mu.Lock()
	defer h.mu.Unlock()
	net, _ := h.net.(*transport.Transport)
	return net
}

// bulk asks a member of a volume.
func (h *host) bulk(ctx context.Context, volume string, r transport.Request) (io.ReadCloser, error) {
	net, addr := h.route(volume, r.To)
	if net == nil {
		return nil, fmt.Errorf("replica %s has no address", diskdir.ID(r.To))
	}
	return net.Bulk(ctx, addr, r)
}

// nodeOf is where a member's disk is; empty where the object does not name it.
func (h *host) nodeOf(volume string, replica uint64) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byID[volume][diskdir.ID(replica)].Node
}

// traceOf is where a volume's spans go: those of the pod's own volumes, and nowhere for others'.
func (h *host) traceOf(volume string) *telemetry.VolumeRecorder {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.traces[volume]
}

// owner is called when one of the pod's own volumes begins to open, with where its spans go. Its replica is not opened before.
func (h *host) owner(volume string, trace *telemetry.VolumeRecorder) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.traces[volume] = trace
}

func (h *host) ownerIsHere(volume string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, here := h.traces[volume]
	return here
}
