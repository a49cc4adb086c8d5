package sidecar

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/sidecar/internal/host"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	transition "github.com/remora-storage/remora/volume"
)

const (
	// candidateEvery is how often a replica of a shared volume checks whether it must take ownership. A
	// client that finds no owner triggers the check at once.
	candidateEvery = time.Second
	// strandedAfter is how long clients must look for an owner before the previous owner's node takes over
	// again without leading. It has epochs left, whereas the leader needs the API server.
	strandedAfter = 3 * time.Second
)

// sharedVolumes runs the shared volumes that have a replica in this process. The process whose replica
// leads the replica group owns the volume (sharedowner.go). A takeover loses nothing, because an owner
// acknowledges only accepted records, so it needs no second failure signal.
type sharedVolumes struct {
	s       *sidecar
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	grants  remote.GrantTotal

	mu     sync.Mutex
	byName map[string]*sharedVolume
}

// sharedVolume is one of the sharedVolumes.
type sharedVolume struct {
	s      *sidecar
	name   string
	stop   context.CancelFunc
	sought chan struct{} // signaled when a client finds no owner here

	candidacy remote.Candidacy
	lobby     remote.Lobby

	owner atomic.Pointer[sharedOwner]
	why   atomic.Pointer[error] // why the latest attempt to create or own the volume has failed

	firstSought, lastSought time.Time // of the current series of signals; used only by run
}

func newSharedVolumes(s *sidecar) *sharedVolumes {
	all := &sharedVolumes{s: s, byName: map[string]*sharedVolume{}}
	all.ctx, all.stop = context.WithCancel(context.Background())
	return all
}

// set implements host.Config.Shared.
func (all *sharedVolumes) set(names []string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for name, v := range all.byName {
		if !slices.Contains(names, name) {
			v.stop()
			delete(all.byName, name)
		}
	}
	for _, name := range names {
		if all.byName[name] == nil {
			ctx, stop := context.WithCancel(all.ctx)
			v := &sharedVolume{s: all.s, name: name, stop: stop, sought: make(chan struct{}, 1)}
			all.byName[name] = v
			all.running.Go(func() { v.run(ctx) })
		}
	}
}

// owned returns the volumes that this process owns now.
func (all *sharedVolumes) owned() (volumes []*volume) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(all.byName)) {
		if o := all.byName[name].owner.Load(); o != nil {
			volumes = append(volumes, o.volume)
		}
	}
	return volumes
}

// serve implements host.Config.ServeRemote.
func (all *sharedVolumes) serve(ctx context.Context, conn transport.Stream) {
	h, err := remote.ReadHello(conn)
	if err != nil {
		return // the client has reached the owner first, or is gone
	}
	all.mu.Lock()
	v := all.byName[h.Volume]
	all.mu.Unlock()
	switch peer := conn.Peer(); {
	case !peer.Has(h.Volume):
		h.Refuse(fmt.Errorf("the certificate of %s does not name volume %s", peer, h.Volume))
	case v == nil:
		h.Refuse(fmt.Errorf("node %s has no replica of the volume", all.s.cfg.Node))
	default:
		v.serve(ctx, h, peer)
	}
}

func (v *sharedVolume) serve(ctx context.Context, h *remote.Hello, peer transport.Identity) {
	if v.owner.Load() == nil {
		select {
		case v.sought <- struct{}{}:
		default:
		}
		object, _ := v.s.host.Object(v.name)
		if len(h.Unreachable) > 0 && v.authorize(h.Pod, peer) == nil {
			v.claimFor(h.Pod, v.s.host.NodesAt(v.name, h.Unreachable), len(object.Clients))
		}
		v.lobby.Wait(ctx, len(object.Clients))
	}
	if o := v.owner.Load(); o != nil {
		o.server.Serve(ctx, h, func() error { return v.authorize(h.Pod, peer) })
		return
	}
	why := fmt.Errorf("node %s does not own the volume", v.s.cfg.Node)
	if failure := v.why.Load(); failure != nil {
		why = fmt.Errorf("%w: %w", why, *failure)
	}
	h.Refuse(why)
}

// claimFor brings the leadership here if a client keeps failing to reach the leader's node.
func (v *sharedVolume) claimFor(pod string, unreachable []string, clients int) {
	for _, r := range v.s.host.Open(v.name) {
		st := r.Group().Status()
		raft, node := st.Group, v.s.reporter.NodesOf(v.name)[st.Group.Leader]
		eligible := st.Witness == nil && !raft.Leads && slices.Contains(raft.Voters, raft.ID) && !r.Spent() &&
			!slices.Contains(unreachable, v.s.cfg.Node)
		group := remote.Group{Self: raft.ID, Leader: raft.Leader, Voters: raft.Voters, Clients: clients}
		if eligible && slices.Contains(unreachable, node) && v.candidacy.Complaint(pod, group) {
			v.s.cfg.Logger.Warn("a client cannot reach the owner; taking over", "volume", v.name, "peer", node)
			r.Group().ClaimLeadership()
		}
	}
}

// authorize returns an error unless the peer is the client with the given pod UID.
func (v *sharedVolume) authorize(uid string, peer transport.Identity) error {
	o, _ := v.s.host.Object(v.name)
	switch c := o.Client(uid); {
	case c == nil:
		return remote.ErrUnlisted
	case peer.Keeper || c.Pod != peer.Pod || v.s.cfg.inCluster() && c.Node != peer.Node:
		return fmt.Errorf("client %s is pod %s on node %s, not %s on node %q", uid, c.Pod, c.Node, peer.Pod, peer.Node)
	}
	return nil
}

// run creates the volume's first replica and takes ownership whenever that falls to this process.
func (v *sharedVolume) run(ctx context.Context) {
	retry := backoff.Exponential{First: 200 * time.Millisecond, Max: 5 * time.Second, Jitter: true}
	for {
		if acted, err := v.act(ctx); err != nil && ctx.Err() == nil {
			v.why.Store(&err)
			v.s.cfg.Logger.Warn("cannot serve or revert a volume, retrying", "volume", v.name, "err", err)
			retry.Wait(ctx)
		} else if acted {
			v.why.Store(nil)
			retry.Reset()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(candidateEvery):
		case <-v.sought:
			v.noteSought()
		}
	}
}

// noteSought wakes a quiesced replica group, which would otherwise be slow to notice a lost leader.
func (v *sharedVolume) noteSought() {
	if time.Since(v.lastSought) > strandedAfter/2 {
		v.firstSought = time.Now()
	}
	v.lastSought = time.Now()
	for _, r := range v.s.host.Open(v.name) {
		r.Group().Wake()
	}
}

func (v *sharedVolume) act(ctx context.Context) (acted bool, _ error) {
	o, _ := v.s.host.Object(v.name)
	if transition.OwnedForRevert(&o) {
		return v.revertIfLeader(ctx, &o)
	} else if o.OwnerSettings == "" { // the volume has never had a pod
		return false, nil
	} else if v.s.host.CreatesFirst(&o) {
		return true, v.createFirst(ctx, &o)
	}
	for _, r := range v.s.host.Open(v.name) {
		if v.mustOwn(&o, r) {
			return true, v.own(ctx, &o, r)
		}
	}
	return false, nil
}

func (v *sharedVolume) mustOwn(o *v1alpha1.Volume, r *host.Replica) bool {
	st, m := r.Group().Status(), o.Member(r.ID().String())
	if m == nil || m.Witness || st.Err != nil || r.Spent() {
		return false
	}
	stranded := v.lastSought.Sub(v.firstSought) > strandedAfter && time.Since(v.lastSought) < strandedAfter/2
	return st.Group.Leads || stranded && st.Group.Leader != 0 && o.OwnerNode == v.s.cfg.Node && m.Role == v1alpha1.RoleVoter
}

// createFirst restores a new volume, or adds the empty replica that records the volume's key.
func (v *sharedVolume) createFirst(ctx context.Context, o *v1alpha1.Volume) error {
	first, err := v.s.newSharedVolume(o)
	if err != nil {
		return err
	}
	defer first.backup.Remove()
	if err := first.binding.Prepare(ctx); err != nil {
		return err
	}
	keys, err := first.binding.OpenKeys(ctx)
	if err == nil {
		err = first.restorer.RestoreOnce(ctx, keys)
	}
	if err != nil || first.spec.Bucket.From != "" {
		return err
	}
	return v.s.host.JoinFirst(ctx, v.name, keys.ID())
}
