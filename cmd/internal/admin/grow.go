package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/webhook/spec"
)

// Grow requests a larger size for a volume or a claim, and waits for the controller's decision.
func (c *Cluster) Grow(ctx context.Context, name, text string) error {
	size, problem := spec.ParseSize(text)
	if problem != nil {
		problem.Key = "SIZE"
		return problem
	}
	o, err := c.VolumeOrClaim(ctx, name)
	if err != nil {
		return err
	} else if size < o.Spec.Size {
		return fmt.Errorf("%s has %s, and cannot shrink to %s; fix: create a smaller volume, and copy the files",
			name, v1alpha1.FormatSize(o.Spec.Size), text)
	} else if o.Spec.Claim != "" {
		return c.growClaim(ctx, o, size)
	}
	// Other errors are ignored, because a tenant may grow a volume, but may not look up the controller.
	if _, err := c.system(ctx); errors.Is(err, errNoController) {
		return fmt.Errorf("%s was not grown: %w. In privileged mode, raise the size annotation in the workload's "+
			"pod template instead; the next pod gets the new size", name, err)
	}
	if err := c.Annotate(ctx, o, v1alpha1.AnnotationSize, v1alpha1.FormatSize(size)); err != nil {
		return err
	}
	decided, err := Await(ctx, requestTimeout, func() (_ bool, err error) {
		o, err = c.Volume(ctx, o.Name)
		return o.Annotations[v1alpha1.AnnotationSize] == "", err
	})
	switch {
	case err != nil:
		return err
	case !decided: // withdraw the request, so that the controller cannot act on it unexpectedly later
		return errors.Join(errNoDecision, c.Annotate(context.WithoutCancel(ctx), o, v1alpha1.AnnotationSize, nil))
	case o.Spec.Size < size:
		time.Sleep(time.Second) // the event follows the decision
		why, err := c.lastWarning(ctx, o, claims.ReasonResizeFailed)
		return errors.Join(fmt.Errorf("%s was not grown: %s", name, why), err)
	case rules.EngineLocal(o):
		c.PrintLine("%s gets %s when its next pod starts", name, v1alpha1.FormatSize(o.Spec.Size))
	default:
		c.PrintLine("%s has %s; a running pod sees that within seconds", name, v1alpha1.FormatSize(o.Spec.Size))
	}
	return nil
}

var errNoDecision = errors.New("the controller has not decided within a minute; to see why: kubectl remora doctor")

// growClaim raises the request of a Volume's claim.
func (c *Cluster) growClaim(ctx context.Context, o *v1alpha1.VolumeObject, size int64) error {
	claim := &corev1.PersistentVolumeClaim{Namespace: o.Namespace, Name: o.Spec.Claim}
	patch := fmt.Appendf(nil, `{"spec":{"resources":{"requests":{"storage":%q}}}}`, v1alpha1.FormatSize(size))
	if err := c.Objects.Patch(ctx, claim, client.RawPatch(types.MergePatchType, patch)); err != nil {
		return err
	}
	const decisionTimeout = 10 * time.Second // the controller retries a refused request for as long as it stands
	grown, err := Await(ctx, decisionTimeout, func() (_ bool, err error) {
		o, err = c.Volume(ctx, o.Name)
		return o.Spec.Size >= size, err
	})
	if err == nil && !grown {
		return fmt.Errorf("claim %s requests %s now, but has not grown yet; to see why: kubectl -n %s describe pvc %[1]s",
			claim.Name, v1alpha1.FormatSize(size), o.Namespace)
	} else if err == nil {
		c.PrintLine("claim %s has %s; a running pod sees that within seconds", claim.Name, v1alpha1.FormatSize(o.Spec.Size))
	}
	return err
}
