package node

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/webhook/spec"
)

// checkMode rejects a requested mode that is disabled on this node, is not granted to the namespace, or
// conflicts with the Volume object. o is nil for a new volume. Only the sidecar can check whether a volume already holds
// files.
func (ad *admitter) checkMode(ctx context.Context, namespace string, o *v1alpha1.VolumeObject, v spec.Volume) error {
	if v.Mode == spec.ModeBlock && ad.cfg.NoBlockVolumes {
		return refuse("VolumeRefused", codes.PermissionDenied, "volume %q: block mode is disabled on node %s "+
			"(--no-block-volumes); use mode filesystem, or ask the administrator", v.Name, ad.cfg.Node)
	}
	if o == nil || o.Status.FSType == "" {
		return ad.checkBlockGrant(ctx, namespace, o, v)
	}
	if err := v.CheckMode(o.Name, o.Status.FSType); err != nil {
		return refuse("VolumeRefused", codes.FailedPrecondition, "%v", err)
	}
	return nil
}

// checkBlockGrant rejects a block volume that has never been mounted, unless its class allows that. The
// class of an existing Volume counts, because the pod may name any other.
func (ad *admitter) checkBlockGrant(ctx context.Context, namespace string, o *v1alpha1.VolumeObject, v spec.Volume) error {
	if v.Mode != spec.ModeBlock || ad.cfg.Confinement == nil {
		return nil
	} else if o != nil {
		v.Class = o.Spec.Class
	}
	class, err := ad.class(ctx, v.Class)
	if err != nil {
		return err
	} else if err := class.CheckBlock(namespace); err != nil {
		return refuse("VolumeRefused", codes.PermissionDenied, "volume %q: %v", v.Name, err)
	}
	return nil
}

// podIsDone reports whether a pod whose sidecar is exiting will start no more containers, so that
// its block volumes can be unmounted. If unsure, podIsDone returns false, and the volumes are only
// synced.
func (n *node) podIsDone(ctx context.Context, p *pod) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	pod, err := n.cfg.API.Pod(ctx, p.id.Namespace, p.id.Name)
	if ending, _ := terminationState(pod, err, p.id.UID); ending || err != nil {
		return ending
	}
	return finished(pod)
}

// finished reports whether all of a pod's containers have ended and will not be restarted.
func finished(pod *corev1.Pod) bool {
	// The containers of a Job finish before the pod's phase changes.
	for _, c := range pod.Status.ContainerStatuses {
		end := c.State.Terminated
		if end == nil || end.ExitCode != 0 && pod.Spec.RestartPolicy != corev1.RestartPolicyNever {
			return false
		}
	}
	return len(pod.Status.ContainerStatuses) > 0 && pod.Spec.RestartPolicy != corev1.RestartPolicyAlways
}

// diskSize returns the size of a pod's block volume, which may have grown since its admission.
func (n *node) diskSize(p *pod, volume string) int64 {
	v, _ := p.admission.Load().byVolume(volume)
	if n.replicas != nil {
		if r, known := n.replicas.Ledger().Find(p.id.Namespace, v.Name); known {
			return max(v.Size, r.Object.Spec.Size)
		}
	}
	return v.Size
}

func (n *node) diskFailed(p *pod, volume string, err *block.Error) {
	n.events.podEvent(p.id, true, string(err.Reason), fmt.Sprintf("volume %s: %v", volume, err))
}

// mountPoints returns the directories that the pod's volumes need in privileged mode.
func (a *admission) mountPoints() (names []string) {
	for _, v := range a.Volumes {
		if names = append(names, v.Volume); v.Block {
			names = append(names, block.BackingDir(v.Volume))
		}
	}
	return names
}
