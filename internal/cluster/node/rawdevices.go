package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// Where a file system would be remounted, a raw device is lost. The plugin lists its pods in the node's health
// report, and the controller deletes those that something recreates.

// watchDevices reports the problems of the raw devices that a pod's sidecar serves.
func (n *node) watchDevices(p *pod) {
	devices := map[string]*holder.Mount{}
	p.live.Lock()
	for volume, s := range p.serving {
		if s.mount.Raw() {
			devices[volume] = s.mount
		}
	}
	p.live.Unlock()
	for volume, m := range devices {
		if m.DeviceLost() {
			n.loseDevice(p, volume)
			n.loseShares(m)
		} else if holders := block.Holders(m.Target()); len(holders) > 0 {
			n.events.podEvent(p.id, true, "DeviceHeld", fmt.Sprintf("node %s has activated %s on the device of volume %s, "+
				"and may corrupt its content; fix: deactivate them, and make the node's LVM and mdadm ignore loop devices "+
				"(docs/use/raw-devices.md#prepare-the-nodes)", n.cfg.Node, strings.Join(holders, ", "), volume))
		}
	}
}

// awaitLeavingGuests implements holder.Config.AwaitGuests. The sidecar of a guest that is terminating may exit
// before it has taken over, and nothing would flush the guest's last writes. limit paces the API requests.
func (n *node) awaitLeavingGuests(ctx context.Context, p *pod, volume string, limit *rate.Limiter) (found bool) {
	const interval = 200 * time.Millisecond
	v, _ := p.admission.Load().byVolume(volume)
	for n.pods.holderOf(p.id.Namespace, v.Name) == p && n.pods.servedMount(p.id.Namespace, v.Name) != nil {
		running := false
		for _, g := range n.pods.guestsOf(p.id.Namespace, v.Name) {
			if limit.Wait(ctx) != nil {
				return false
			}
			pod, err := n.cfg.API.Pod(ctx, g.id.Namespace, g.id.Name)
			if ending, _ := terminationState(pod, err, g.id.UID); !ending {
				return found // it takes over, with the device's page cache
			}
			// A pod's own sidecar does not count, because it may be waiting here for another volume.
			found, running = true, running || err == nil && string(pod.UID) == g.id.UID &&
				slices.ContainsFunc(pod.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool { return c.State.Running != nil })
		}
		if !running || !backoff.Sleep(ctx, interval) {
			return found
		}
	}
	return false
}

// loseShares calls loseDevice for the guests of a raw device.
func (n *node) loseShares(m *holder.Mount) {
	connection := m.Connection()
	for _, p := range n.pods.allPods() {
		if v, isGuest := p.admission.Load().find(func(v admitted) bool { return p.shareOf(v.Volume).Connection == connection }); isGuest {
			n.loseDevice(p, v.Volume)
		}
	}
}

// loseDevice records that a pod must be recreated, unless it is ending anyway.
func (n *node) loseDevice(p *pod, volume string) {
	p.losing.Do(func() {
		go func() { // ends with podIsDone's timeout
			if n.podIsDone(n.ctx, p) {
				return
			}
			p.live.Lock()
			p.deviceLost, p.dirty = true, true
			p.live.Unlock()
			n.metrics.devicesLost.Inc()
			n.events.podEvent(p.id, true, "DeviceLost", fmt.Sprintf("the device of volume %s has lost its sidecar or unflushed "+
				"writes, so its I/O fails from now on. Flushed data is intact, and a pod with a controller is recreated; "+
				"fix: delete any other pod, and create it again", volume))
		}()
	})
}

// lostDevices implements replicas.Config.LostDevices.
func (t *podTable) lostDevices() (uids []string) {
	for _, p := range t.allPods() {
		p.live.Lock()
		if p.deviceLost || p.remounts.dead {
			uids = append(uids, p.id.UID)
		}
		p.live.Unlock()
	}
	slices.Sort(uids)
	return uids
}
