package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/cluster/node/kube"
)

// handOverUnserved hands over the shared volumes of a pod whose sidecar has exited for good.
func (n *node) handOverUnserved(ctx context.Context, p *pod) {
	if !p.mu.TryLock() { // the next check or the unpublish call does it
		return
	}
	defer p.mu.Unlock()
	settled := true
	for _, volume := range slices.Sorted(maps.Keys(p.mounts)) {
		p.live.Lock()
		served := p.serving[volume].now
		p.live.Unlock()
		if served {
			settled = false
		} else if err := n.handOver(ctx, p, volume); err != nil {
			settled = false
			n.cfg.Logger.Warn("cannot hand a volume over to a guest, retrying", "namespace", p.id.Namespace, "pod", p.id.Name, "err", err)
		}
	}
	p.live.Lock()
	defer p.live.Unlock()
	p.noHeir = settled
}

// handOver makes the oldest guest of one of a pod's mounts the owner. The FUSE connection stays
// open, so the guest's applications only pause until its sidecar has attached. If the mount has no
// guests, handOver does nothing. The caller holds from.mu.
func (n *node) handOver(ctx context.Context, from *pod, volume string) error {
	v, _ := from.admission.Load().byVolume(volume)
	if v.Claim.PV == "" || n.pods.holderOf(from.id.Namespace, v.Name) != from {
		return nil
	}
	var staying, leaving []*pod
	for _, g := range n.pods.guestsOf(from.id.Namespace, v.Name) {
		its, _ := g.admission.Load().byName(v.Name)
		if m := from.mounts[volume].mount; m.Raw() && (m.DeviceLost() || g.shareOf(its.Volume).Connection != m.Connection()) {
			continue // only a new pod can get a working device
		}
		pod, err := n.cfg.API.Pod(ctx, g.id.Namespace, g.id.Name)
		switch ending, ended := terminationState(pod, err, g.id.UID); {
		case err != nil && !errors.Is(err, kube.ErrNotFound):
			return fmt.Errorf("read pod %s: %w", g.id.Name, err)
		case !ending && !finished(pod):
			staying = append(staying, g)
		case err == nil && !ended && string(pod.UID) == g.id.UID && !finished(pod):
			leaving = append(leaving, g) // its containers may need the volume in order to stop
		}
	}
	guests := append(staying, leaving...)
	if len(guests) == 0 {
		return nil
	}
	to := guests[0]
	if !to.mu.TryLock() { // waiting could deadlock with a handover in the other direction
		return fmt.Errorf("pod %s is busy", to.id.Name)
	}
	defer to.mu.Unlock()
	next, _ := to.admission.Load().byName(v.Name)
	if to.shareOf(next.Volume).Target == "" {
		return fmt.Errorf("pod %s no longer uses the volume", to.id.Name)
	}
	// Stand by first. A pod that is recorded as the owner of another pod's Volume is fenced.
	from.changeClaim(volume, func(c *admittedClaim) { c.Guest, c.Retired = true, true })
	owned, err := n.transferOwnership(ctx, from.id, to.id, next)
	if err != nil || !owned {
		from.changeClaim(volume, func(c *admittedClaim) { *c = v.Claim })
		return err
	}
	return n.moveMount(from, to, v, next)
}

// transferOwnership makes a guest the owner in the Volume object. It returns false if the Volume
// has gone to a third pod, or its replica on this node is no longer in the guest's directory.
func (n *node) transferOwnership(ctx context.Context, from, to podID, v admitted) (owned bool, err error) {
	for range acquireTries {
		o, readErr := n.admitter.readVolume(ctx, to.Namespace, v.Name)
		if errors.Is(readErr, kube.ErrNotFound) {
			return false, nil
		} else if readErr != nil {
			return false, readErr
		}
		v.Remote = o.Status.Remote // the owner's disk may have failed since the guest was admitted
		if uid := o.Status.OwnerUID; uid != from.UID && uid != to.UID ||
			v.Remote && v.OwnerSettings == "" || !v.Remote && n.disks.diskHere(o) != v.Disk {
			return false, nil
		}
		if _, err = n.admitter.pruneGuests(ctx, to, o); err == nil {
			_, err = n.admitter.acquireAs(ctx, acquirer{podID: to, namespaceUID: o.Status.NamespaceUID}, o, v, "")
		}
		if !errors.Is(err, kube.ErrConflict) {
			break
		}
	}
	return err == nil, err
}

// moveMount gives a mount to its new owner, whose sidecar then restarts and attaches to it. The
// caller holds both pods' locks.
func (n *node) moveMount(from, to *pod, was, next admitted) error {
	m, target := from.withdraw(was.Volume), to.shareOf(next.Volume).Target
	from.setShare(was.Volume, share{m.target, m.mount.Connection()})
	err := m.mount.MoveTo(target)
	to.add(next.Volume, &mounted{target: target, name: m.name, mount: m.mount}, true)
	to.setShare(next.Volume, share{})
	to.changeClaim(next.Volume, func(c *admittedClaim) { c.Guest, c.Since = false, time.Now() })
	if n.replicas != nil {
		n.replicas.Reassign()
	}
	n.metrics.handovers.Inc()
	n.cfg.Logger.Info("handed a volume over to a guest", "namespace", to.id.Namespace, "volume", m.name,
		"from", from.id.Name, "to", to.id.Name)
	n.events.podEvent(to.id, false, "VolumeTakenOver",
		fmt.Sprintf("this pod's sidecar now serves claim %s, because pod %s has ended", next.Claim.Name, from.id.Name))
	return errors.Join(err, n.save(to), n.save(from))
}
