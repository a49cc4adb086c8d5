package node

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/webhook/spec"
)

// checkSoleReplacement refuses to start the Volume called name if another Volume of the namespace
// already replaces the claim of the pod's volume. A Volume that has been served is never refused.
//
// The webhook makes the same check, but cannot see pods that have no Volume yet. The plugin calls
// checkSoleReplacement both before and after it creates a Volume, so of two pods that start at the same
// time on different nodes, at least one sees the Volume of the other.
func (ad *admitter) checkSoleReplacement(ctx context.Context, id acquirer, volume, name string) error {
	claim := id.replacedClaims[volume]
	if claim == "" {
		return nil
	}
	var all v1alpha1.VolumeObjectList
	path := "/apis/" + v1alpha1.APIVersion + "/namespaces/" + id.Namespace + "/" + v1alpha1.VolumeResource
	if _, err := ad.cfg.API.Read(ctx, path, &all); err != nil {
		return unavailable("list the Volumes of the namespace", err)
	}
	for i := range all.Items {
		other := &all.Items[i]
		if other.Name == name {
			continue
		}
		if err := ad.inferReplacedClaim(ctx, other); err != nil {
			return err
		}
		if !spec.ReplacesClaim(other, claim) {
			continue
		}
		// A pending Volume has no data, so it conflicts only while its pod exists.
		if other.Status.Phase == v1alpha1.VolumePending {
			if owner, err := liveOwner(ctx, ad.cfg.API, id.podID, other); err != nil {
				return err
			} else if owner == nil {
				continue
			}
		}
		return refuse("VolumeRefused", codes.FailedPrecondition, "%v", spec.SharedClaim(volume, claim, other))
	}
	return nil
}

// inferReplacedClaim annotates, in memory, a Volume whose pod was started by an earlier release, which did
// not record claims. The pod still names the claim, if it exists.
func (ad *admitter) inferReplacedClaim(ctx context.Context, o *v1alpha1.VolumeObject) error {
	if spec.RequestedSize(o) != 0 || o.Status.OwnerPod == "" {
		return nil
	}
	pod, err := ad.cfg.API.Pod(ctx, o.Namespace, o.Status.OwnerPod)
	if errors.Is(err, kube.ErrNotFound) {
		return nil
	} else if err != nil {
		return unavailable("read pod "+o.Status.OwnerPod, err)
	}
	if string(pod.UID) == o.Status.OwnerUID {
		recordReplacedClaim(o, spec.ReplacedClaims(&pod.ObjectMeta)[o.Labels[spec.Domain+"/volume"]])
	}
	return nil
}

// recordReplacedClaim records in a Volume which PersistentVolumeClaim it replaces. An empty claim removes
// the annotation.
func recordReplacedClaim(o *v1alpha1.VolumeObject, claim string) {
	if claim == "" {
		delete(o.Annotations, spec.AnnotationReplacesClaim)
		return
	}
	metav1.SetMetaDataAnnotation(&o.ObjectMeta, spec.AnnotationReplacesClaim, claim)
}
