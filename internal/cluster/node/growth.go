package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// A raised size annotation must fit the overcommit ratio of each replica's disk. Otherwise the pod
// starts with the old size: refusing the pod would stop a workload whose previous pod is already gone.
//
//  1. limitGrowth checks the disk on this node.
//  2. Only the controller knows the other nodes' disks. If the volume has a replica there,
//     requestGrowth adds the request of "kubectl remora grow" to the write that acquires the Volume.
//  3. awaitGrowth waits for the decision, so that the application starts with the new size.

// growthTimeout is how long a pod waits for the controller's decisions on all of its volumes.
const growthTimeout = 10 * time.Second

// grows reports whether a pod requests a size that a Volume has not been granted. o is nil for a new Volume.
func grows(o *v1alpha1.VolumeObject, size int64) bool {
	return o != nil && size > max(o.Spec.Size, spec.RequestedSize(o))
}

// previousRequest returns the size that counts as the request of a pod whose volume does not grow.
func previousRequest(o *v1alpha1.VolumeObject) int64 {
	return cmp.Or(spec.RequestedSize(o), o.Spec.Size)
}

// limitGrowth returns want without the larger sizes that would exceed the overcommit ratio of a volume's
// disk on this node, and those sizes.
func (ad *admitter) limitGrowth(id podID, s *slot, want []spec.Volume) (granted []spec.Volume, declined []int64) {
	granted, declined = slices.Clone(want), make([]int64, len(want))
	for i, o := range s.objects {
		dir, size := ad.disks.diskHere(o), want[i].Size
		if dir == "" || !grows(o, size) {
			continue
		}
		more := volume.OnDisk(size, o.Status.EvictAbove) - volume.OnDisk(o.Spec.Size, o.Status.EvictAbove)
		if err := ad.disks.data.CheckGrowth(dir, more, ad.disks.loads()); errors.Is(err, datadisk.ErrNoDisk) {
			granted[i].Size, declined[i] = previousRequest(o), size
			ad.warnNotGrown(id, o, size, err.Error(), fixGrowth)
		}
	}
	return granted, declined
}

// requestGrowth adds a request for a size to a Volume if the controller must decide on that size, and
// reports whether it has.
func (ad *admitter) requestGrowth(o *v1alpha1.VolumeObject, size int64) bool {
	elsewhere := func(m v1alpha1.Member) bool { return m.Node != ad.cfg.Node && !m.Lost && !m.Witness }
	if ad.replicas == nil || !grows(o, size) || !slices.ContainsFunc(o.Status.Members, elsewhere) {
		return false
	}
	metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationSize, v1alpha1.FormatSize(size))
	return true
}

// awaitGrowth reports whether the controller has grown a Volume to the size of v before a deadline. A
// request without a decision stays, so the volume can still grow while the pod runs.
func (ad *admitter) awaitGrowth(ctx context.Context, id podID, o *v1alpha1.VolumeObject, v spec.Volume, deadline time.Time) bool {
	waiting, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	retry := backoff.Exponential{First: 25 * time.Millisecond, Max: time.Second}
	for backoff.Sleep(waiting, retry.Next()) {
		switch now, err := ad.cfg.API.Volume(waiting, o.Namespace, o.Name); {
		case err != nil: // retried until the deadline
		case now.Spec.Size >= v.Size:
			ad.recordGrowth(ctx, now, v)
			return true
		case now.Annotations[v1alpha1.AnnotationSize] == "":
			ad.warnNotGrown(id, o, v.Size, "the Volume's event VolumeResizeFailed names the disk or limit that is too small", fixGrowth)
			return false
		}
	}
	ad.warnNotGrown(id, o, v.Size, "the controller has not checked the other replicas' disks yet",
		"check that a pod of remora-controller is ready; the volume then grows if it fits")
	return false
}

// recordGrowth records the request of a pod whose Volume the controller has grown.
func (ad *admitter) recordGrowth(ctx context.Context, o *v1alpha1.VolumeObject, v spec.Volume) {
	err := ad.replicas.Ledger().Modify(ctx, o.Namespace, o.Name, func(o *v1alpha1.VolumeObject) error {
		recordRequest(o, v)
		return nil
	})
	if err != nil { // the next pod records it
		ad.cfg.Logger.Warn("cannot record the requested size", "namespace", o.Namespace, "volume", o.Name, "err", err)
	}
}

const fixGrowth = "request less, or raise the Helm value overcommit and restart the pod"

func (ad *admitter) warnNotGrown(id podID, o *v1alpha1.VolumeObject, size int64, why, fix string) {
	ad.events.podEvent(id, true, "NoSuitableDisk", fmt.Sprintf("Volume %s keeps its size of %s instead of growing to %s: %s; fix: %s",
		o.Name, v1alpha1.FormatSize(o.Spec.Size), v1alpha1.FormatSize(size), why, fix))
}
