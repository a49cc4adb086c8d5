package node

import (
	"context"
	"errors"
	"maps"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/sidecar/session/holder"
)

// share is a pod's bind mount of a volume that another pod's sidecar serves.
type share struct {
	Target     string `json:"target"`
	Connection uint32 `json:"connection"` // the FUSE connection that is mounted there
}

// shareOf returns the zero share if the pod has none for the volume.
func (p *pod) shareOf(volume string) share {
	p.live.Lock()
	defer p.live.Unlock()
	return p.shares[volume]
}

// setShare records a share, or removes it if s is zero. The caller holds p.mu.
func (p *pod) setShare(volume string, s share) {
	p.live.Lock()
	defer p.live.Unlock()
	if p.shares[volume] = s; s == (share{}) {
		delete(p.shares, volume)
	}
}

// servedMount returns the mount of a claim's Volume while its owner's sidecar is serving it, and nil
// otherwise.
func (t *podTable) servedMount(namespace, name string) *holder.Mount {
	p := t.holderOf(namespace, name)
	if p == nil {
		return nil
	}
	p.live.Lock()
	defer p.live.Unlock()
	for _, s := range p.serving {
		if s.name == name && s.now && !s.aborted {
			return s.mount
		}
	}
	return nil
}

// holds reports whether a FUSE connection belongs to the mount of any pod.
func (t *podTable) holds(connection uint32) bool {
	return t.count(func(s *serving) bool { return s.mount.Connection() == connection }) > 0
}

// publishClaim mounts a claim's volume, or binds the mount of its owner. The caller holds p.mu.
func (n *node) publishClaim(ctx context.Context, p *pod, q request) error {
	v, ok := p.admission.Load().find(func(v admitted) bool { return v.Claim.PV == q.target.volume })
	if !ok {
		return refuse("NotInjected", codes.PermissionDenied, "the sidecar of pod %s/%s was not injected for "+
			"PersistentVolume %s; delete the pod so that its controller recreates it", p.id.Namespace, p.id.Name, q.target.volume)
	}
	q.target.volume = v.Volume
	if v.Claim.Guest && n.pods.servedMount(p.id.Namespace, v.Name) == nil { // the owner may have ended
		for _, claim := range append(n.overtakeOwner(p, v), v) {
			again, err := n.admitter.readmit(ctx, p.id, claim)
			if err != nil {
				return err
			}
			p.changeClaim(claim.Volume, func(c *admittedClaim) { *c = again.Claim })
		}
		v, _ = p.admission.Load().byVolume(v.Volume)
	}
	if !v.Claim.Guest {
		return n.publishMount(p, q, p.admission.Load())
	}
	// Do not wait here: the kubelet runs one call at a time for a PersistentVolume.
	if err := n.bindShare(p, v, q.target.path); err != nil {
		return status.Errorf(codes.Unavailable, "claim %s: %v", v.Claim.Name, err)
	}
	if err := n.save(p); err != nil {
		p.setShare(v.Volume, share{})
		return status.Error(codes.Internal, errors.Join(err, holder.Unshare(q.target.path)).Error())
	}
	n.cfg.Logger.Info("shared a volume", "namespace", p.id.Namespace, "pod", p.id.Name, "volume", v.Name)
	return nil
}

// overtakeOwner makes the owner of a guest's claim stand by, if it has mounted none of the claims that
// both pods use. It does the same for their other claims, and returns those. The guest becomes the
// owner when it is readmitted. The caller holds guest.mu.
//
// The kubelet has one retry timer for a PersistentVolume, and mostly gives each attempt to the same
// pod. A guest that waited would therefore keep its owner from ever starting.
func (n *node) overtakeOwner(guest *pod, v admitted) (others []admitted) {
	owner := n.pods.holderOf(guest.id.Namespace, v.Name)
	if owner == nil || !owner.mu.TryLock() {
		return nil
	}
	defer owner.mu.Unlock()
	if _, mounted := owner.admission.Load().find(func(v admitted) bool {
		_, shared := guest.admission.Load().byName(v.Name)
		return shared && !v.diskless() && (owner.mounts[v.Volume] != nil || owner.shareOf(v.Volume).Target != "")
	}); mounted || owner.gone {
		return nil
	}
	for _, mine := range guest.admission.Load().Volumes {
		if theirs, _ := owner.admission.Load().byName(mine.Name); mine.Claim.Guest && n.pods.holderOf(guest.id.Namespace, mine.Name) == owner {
			owner.changeClaim(theirs.Volume, func(c *admittedClaim) { c.Guest, c.SkipFSGroup = true, true })
			if mine.Volume != v.Volume {
				others = append(others, mine)
			}
		}
	}
	if err := n.save(owner); err != nil {
		n.cfg.Logger.Error("cannot save a pod's state", "err", err)
	}
	return others
}

// bindShare binds the owner's mount at target. The caller holds p.mu.
func (n *node) bindShare(p *pod, v admitted, target string) error {
	m := n.pods.servedMount(p.id.Namespace, v.Name)
	if m == nil {
		return errors.New("waiting for the sidecar of the pod that owns the volume")
	}
	connection, err := m.Share(target)
	if err == nil {
		p.setShare(v.Volume, share{target, connection})
	}
	return err
}

// refreshShares replaces the bind mounts of volumes that their owners have remounted, so that
// containers work again once they are restarted.
func (n *node) refreshShares(p *pod) {
	p.live.Lock()
	shares := maps.Clone(p.shares)
	p.live.Unlock()
	for volume, s := range shares {
		v, _ := p.admission.Load().byVolume(volume)
		m := n.pods.servedMount(p.id.Namespace, v.Name)
		if m == nil || m.Raw() || m.Connection() == s.Connection || v.Claim.Retired || !p.mu.TryLock() {
			continue
		}
		if !p.gone && p.shareOf(volume) == s && n.rebind(p, v, m, s.Target) {
			p.live.Lock()
			n.noteRemount(p, volume, v.Name)
			p.live.Unlock()
		}
		p.mu.Unlock()
	}
}

// rebind replaces a stale share, and reports whether it succeeded. The caller holds p.mu.
func (n *node) rebind(p *pod, v admitted, m *holder.Mount, target string) bool {
	connection, err := m.Share(target)
	if err != nil {
		n.cfg.Logger.Debug("cannot share a remounted volume yet", "volume", v.Name, "err", err)
		return false
	}
	p.setShare(v.Volume, share{target, connection})
	n.releaseSubPaths(p.id, v.Claim.PV, target)
	if err := n.save(p); err != nil {
		n.cfg.Logger.Error("cannot save a pod's state", "err", err)
	}
	return true
}

// changeClaim replaces the pod's admission with one in which a claim has changed. The caller holds
// p.mu.
func (p *pod) changeClaim(volume string, change func(*admittedClaim)) {
	a := *p.admission.Load()
	a.Volumes = append([]admitted(nil), a.Volumes...)
	for i := range a.Volumes {
		if a.Volumes[i].Volume == volume {
			change(&a.Volumes[i].Claim)
		}
	}
	p.admission.Store(&a)
}
