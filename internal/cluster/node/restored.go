package node

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// restoreWindow is how long after its workload a backup tool may still restore a Volume object.
const restoreWindow = time.Hour

// checkRestored refuses to give a restored pod an empty volume in place of its data. o is nil if the
// Volume does not exist, which proves nothing: Velero restores pods before Volumes.
func (ad *admitter) checkRestored(ctx context.Context, pod *corev1.Pod, o *v1alpha1.VolumeObject, v spec.Volume, name string) error {
	if o != nil && !volume.IsPlaceholder(o) || v.Bucket.From != "" || volume.FilledByBackupTool(pod, v.Name) {
		return nil
	}
	evidence := "Volume " + name
	if o == nil {
		var err error
		if evidence, err = ad.restoredObject(ctx, pod); err != nil || evidence == "" {
			return err
		}
	}
	return refuse(volume.ReasonRestoredWithoutData, codes.FailedPrecondition, "%s was restored by a backup tool, but the "+
		"data of volume %s was not, so the pod waits; fix: kubectl remora undelete -n %s %s, or annotate the pod template "+
		"with %[2]s.%[5]s/from: \"@latest\"; then delete the pod. Both need the original namespace. Otherwise, or to "+
		"start empty, see docs/backup/velero.md",
		evidence, v.Name, pod.Namespace, name, spec.Domain)
}

// checkStranded refuses to create an empty Volume in place of one that the API server has lost.
func (ad *admitter) checkStranded(namespace *corev1.Namespace, name string) error {
	if ad.replicas == nil {
		return nil
	}
	if stranded, found := ad.replicas.Stranded(namespace, name); found {
		return refuse(volume.ReasonStranded, codes.FailedPrecondition, "%s", stranded.Advice())
	}
	return nil
}

// restoredObject names the pod or its controller if a backup tool has restored it, or returns "".
func (ad *admitter) restoredObject(ctx context.Context, pod *corev1.Pod) (string, error) {
	if volume.Restored(pod) {
		return "pod " + pod.Name, nil
	}
	by := metav1.GetControllerOf(pod)
	if by == nil || by.APIVersion != "apps/v1" && by.APIVersion != "batch/v1" {
		return "", nil
	}
	var owner metav1.PartialObjectMetadata
	_, err := ad.read(ctx, &owner, by.APIVersion, "namespaces", pod.Namespace, strings.ToLower(by.Kind)+"s", by.Name)
	if errors.Is(err, apipath.ErrInvalid) {
		return "", refuse("VolumeRefused", codes.InvalidArgument, "the owner of pod %s: %v; fix: correct or remove the "+
			"owner reference", pod.Name, err)
	}
	// The roles of older manifests and of privileged mode do not allow reading every kind.
	if err != nil && !errors.Is(err, kube.ErrRefused) {
		return "", unavailable("read the pod's owner", err)
	}
	if volume.Restored(&owner) && time.Since(owner.CreationTimestamp.Time) < restoreWindow {
		return by.Kind + " " + by.Name, nil
	}
	return "", nil
}
