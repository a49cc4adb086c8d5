package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// A running container cannot get a new mount, so after a remount it is left with a dead one. The plugin lists
// such a pod in the node's health report, and the controller replaces it. Until then, or until those
// containers have restarted, the pod's sidecar reports that it is not ready.

// remountCheckEvery is how often a pod with a remounted volume is read. The first check waits as long, for
// containers that exit on the error.
const remountCheckEvery = 5 * time.Second

// remounts tracks the remounted volumes of a pod. It is guarded by pod.live.
type remounts struct {
	at      map[string]time.Time // by name in the pod spec; removed once no container has the old mount
	checked time.Time            // when the last check began
	dead    bool                 // the last check found a container with an old mount
}

// noteRemount records that a pod's containers have lost their mount of a volume. The caller holds p.live.
func (n *node) noteRemount(p *pod, volume, name string) {
	if p.remounts.at == nil {
		p.remounts.at = map[string]time.Time{}
	}
	p.remounts.at[volume], p.remounts.checked, p.dirty = time.Now(), time.Now(), true
	n.events.podEvent(p.id, true, "VolumeMountedAnew", fmt.Sprintf("volume %s (Volume %s) was remounted because its FUSE "+
		`connection had closed. Containers that started earlier get "transport endpoint is not connected", so the pod is `+
		"replaced; a pod without a controller is not ready until they have restarted", volume, name))
}

// watchRemounts starts a check of a pod's remounted volumes, if one is due.
func (n *node) watchRemounts(ctx context.Context, p *pod) {
	p.live.Lock()
	defer p.live.Unlock()
	if len(p.remounts.at) > 0 && time.Since(p.remounts.checked) >= remountCheckEvery {
		p.remounts.checked = time.Now()
		n.background.Go(func() { n.checkRemounts(ctx, p) })
	}
}

func (n *node) checkRemounts(ctx context.Context, p *pod) {
	ctx, cancel := context.WithTimeout(ctx, remountCheckEvery)
	defer cancel()
	began := time.Now()
	pod, err := n.cfg.API.Pod(ctx, p.id.Namespace, p.id.Name)
	ending, _ := terminationState(pod, err, p.id.UID)
	if err != nil && !ending {
		return
	}
	p.live.Lock()
	r := &p.remounts
	count, wasDead := len(r.at), r.dead
	maps.DeleteFunc(r.at, func(volume string, at time.Time) bool {
		return ending || at.Before(began) && !mountedSince(pod, volume, at)
	})
	r.dead, p.dirty = len(r.at) > 0, p.dirty || len(r.at) != count
	changed := r.dead != wasDead
	p.live.Unlock()
	if changed && n.replicas != nil {
		n.replicas.Reassign() // updates the sidecar's view
	}
}

// mountedSince reports whether a container that mounts a volume has been running since a point in time.
func mountedSince(pod *corev1.Pod, volume string, at time.Time) bool {
	statuses := slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
	return slices.ContainsFunc(slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers), func(c corev1.Container) bool {
		return c.Name != sidecarName &&
			slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == volume }) &&
			slices.ContainsFunc(statuses, func(s corev1.ContainerStatus) bool {
				return s.Name == c.Name && s.State.Running != nil && s.State.Running.StartedAt.Time.Before(at)
			})
	})
}
