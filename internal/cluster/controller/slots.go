package controller

import (
	"context"
	"encoding/json"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	// slotLookupTime is how long one pass may begin lookups. A failover must not wait for many Jobs.
	slotLookupTime = 200 * time.Millisecond
	slotRetry      = 5 * time.Second
)

// slotFinder determines which annotated volumes each starting pod may acquire, as its node plugin does.
type slotFinder struct {
	owners spec.Owners
	known  map[types.UID]foundSlot
}

type foundSlot struct {
	rules.PodSlot
	retryAt time.Time // zero after a success
}

// resolve returns the value of rules.State.Slots.
func (f *slotFinder) resolve(ctx context.Context, pods []*corev1.Pod) map[types.UID]rules.PodSlot {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout/5)
	defer cancel()
	began, known, slots := time.Now(), map[types.UID]foundSlot{}, map[types.UID]rules.PodSlot{}
	for _, pod := range pods {
		if pod.Spec.NodeName == "" || pod.Status.Phase == corev1.PodRunning {
			continue
		}
		found, looked := f.known[pod.UID]
		if !looked || !found.retryAt.IsZero() && began.After(found.retryAt) {
			if time.Since(began) > slotLookupTime {
				continue
			}
			found = f.lookUp(ctx, pod)
		}
		if known[pod.UID] = found; len(found.Volumes) > 0 {
			slots[pod.UID] = found.PodSlot
		}
	}
	f.known = known
	return slots
}

func (f *slotFinder) lookUp(ctx context.Context, pod *corev1.Pod) foundSlot {
	volumes := webhook.VolumesOf(pod.Annotations)
	if len(volumes) == 0 {
		return foundSlot{}
	}
	slot, err := f.owners.Slot(ctx, pod, volumes)
	if err != nil { // the node plugin makes the same lookup, and reports the error
		return foundSlot{retryAt: time.Now().Add(slotRetry)}
	}
	return foundSlot{Slot: slot, Volumes: volumes}
}

// pathReader implements spec.Reader.
type pathReader struct{ rest.Interface }

func newPathReader(cfg *rest.Config) (spec.Reader, error) {
	c, err := discovery.NewDiscoveryClientForConfig(cfg)
	if err != nil {
		return nil, err
	}
	return pathReader{c.RESTClient()}, nil
}

func (r pathReader) Read(ctx context.Context, path string, into any) (found bool, _ error) {
	body, err := r.Get().AbsPath(path).DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return true, json.Unmarshal(body, into)
}
