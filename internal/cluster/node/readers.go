package node

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// readOnly reports whether the volume belongs to a ReadOnlyMany claim. It then has no disk directory.
func (v admitted) readOnly() bool { return v.Claim.Bucket.ReadOnly }

// admitReader grants a pod a ReadOnlyMany claim. Each such pod has its own mount, so the Volume does
// not change.
func (ad *admitter) admitReader(id podID, pod *corev1.Pod, c boundClaim, o *v1alpha1.VolumeObject, v spec.Volume) (admitted, error) {
	if spec.UserNamespace(&pod.Spec) { // its sidecar mounts a disk directory for each claim
		return admitted{}, refuse("VolumeRefused", codes.FailedPrecondition, "claim %s is ReadOnlyMany, which pods with "+
			"hostUsers: false cannot mount; fix: use a ReadWriteOnce clone of the claim", c.Claim)
	}
	writable := func(container corev1.Container) bool {
		return slices.ContainsFunc(container.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == c.Volume && !m.ReadOnly })
	}
	if !c.ReadOnly && slices.ContainsFunc(slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers), writable) {
		ad.events.podEvent(id, true, "VolumeReadOnly", fmt.Sprintf("claim %s is ReadOnlyMany, so writes fail with "+
			`"Read-only file system"; fix: set readOnly on the mount, or use a ReadWriteOnce clone of the claim`, c.Claim))
	}
	return admitted{Volume: v.Name, Name: o.Name, Size: o.Spec.Size,
		Claim: admittedClaim{Claim: podsocket.NewClaim(v), PV: c.pv, Since: time.Now(), Source: volume.ActivityOf(o).Origin.Volume}}, nil
}
