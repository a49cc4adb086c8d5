package admin

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/internal/cluster/waiting"
	"github.com/remora-storage/remora/webhook/spec"
)

// pageSize is the number of objects in one response, as with kubectl.
const pageSize = 500

// pager lists objects in pages, so that no request of a large cluster times out. It keeps only the
// pods that may concern Remora. A kind that the API server does not serve has no objects.
type pager struct {
	client.Reader
	system string // the namespace in which Remora is installed
	// unready collects the listed pods for which waiting.MayWait is true.
	unready []*corev1.Pod
}

// List implements client.Reader.
func (p *pager) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	var items []runtime.Object
	for next := ""; ; {
		page := list.DeepCopyObject().(client.ObjectList)
		err := p.Reader.List(ctx, page, append(slices.Clip(options), client.Limit(pageSize), client.Continue(next))...)
		if apimeta.IsNoMatchError(err) || apierrors.IsNotFound(err) {
			return nil
		} else if err != nil {
			return err
		}
		// Copy each item, so that the dropped ones do not stay in memory with their page.
		copies, err := apimeta.ExtractListWithAlloc(page)
		if err != nil {
			return err
		}
		items = append(items, slices.DeleteFunc(copies, p.drop)...)
		if next = page.GetContinue(); next == "" {
			return apimeta.SetList(list, items)
		}
	}
}

// drop reports whether an object is not needed.
func (p *pager) drop(o runtime.Object) bool {
	if object, ok := o.(metav1.Object); ok {
		object.SetManagedFields(nil)
	}
	pod, isPod := o.(*corev1.Pod)
	if !isPod {
		return false
	}
	injected := pod.Annotations[spec.KeyStatus] != ""
	hasClaim := slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil || v.Ephemeral != nil
	})
	own := pod.Namespace == p.system
	waits := (own || injected || hasClaim) && waiting.MayWait(pod)
	if waits {
		p.unready = append(p.unready, pod)
	}
	return !own && !injected && !waits
}
