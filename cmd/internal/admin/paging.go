package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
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

// listVolumes returns all Volumes, sorted. It decodes each page while the next one is requested, which a
// typed client cannot do. Decoding takes most of the time of a command that reads a large cluster.
func listVolumes(ctx context.Context, api rest.Interface) ([]*v1alpha1.VolumeObject, error) {
	var volumes []*v1alpha1.VolumeObject
	var decoding errgroup.Group
	for next := ""; ; {
		var page struct {
			Metadata metav1.ListMeta
			Items    []json.RawMessage
		}
		result := api.Get().AbsPath("/apis", v1alpha1.APIVersion, v1alpha1.VolumeResource).SetHeader("Accept", "application/json").
			Param("limit", strconv.Itoa(pageSize)).Param("continue", next).Do(ctx)
		body, _ := result.Raw() // Error also decodes the API server's message
		err := result.Error()
		if err == nil {
			err = json.Unmarshal(body, &page)
		}
		if err := errors.Join(client.IgnoreNotFound(err), decoding.Wait()); err != nil {
			return nil, err
		}
		decoding.Go(func() error {
			for _, item := range page.Items {
				o := &v1alpha1.VolumeObject{}
				if err := o.UnmarshalJSON(item); err != nil {
					return fmt.Errorf("decode a Volume: %w", err)
				}
				o.ManagedFields, volumes = nil, append(volumes, o)
			}
			return nil
		})
		if next = page.Metadata.Continue; next == "" {
			err := decoding.Wait()
			slices.SortFunc(volumes, reader.ByName)
			return volumes, err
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
