package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// A pod can end, or vanish from the API server, before its disk is written back. The next pod would fence it,
// and therefore waits. On the same node, it waits for the mount itself, because the kubelet may not unpublish a
// claim while it publishes it. On another node, it waits for the removal of volume.AnnotationMountedBy.

// releaseEvery is how often releaseDisks retries.
const releaseEvery = 5 * time.Second

// markMounted records in o whether a pod that acquires it mounts a disk, and reports whether that is a change.
func (ad *admitter) markMounted(o *v1alpha1.VolumeObject, uid string, v admitted) bool {
	if ad.replicas == nil || !v.Block { // without replicas, no other node can take the volume
		uid = ""
	}
	return volume.SetMountedBy(o, uid)
}

// releaseDisks removes volume.AnnotationMountedBy for the pods that have left this node, until ctx is canceled.
func (n *node) releaseDisks(ctx context.Context) {
	hasLeft := func(o *v1alpha1.VolumeObject) bool {
		return volume.MayWriteBack(o) && o.PodNode() == n.cfg.Node && n.pods.get(o.Status.OwnerUID) == nil
	}
	release := func(o *v1alpha1.VolumeObject) error {
		if hasLeft(o) {
			volume.SetMountedBy(o, "")
		}
		return nil
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.podRemoved:
		case <-time.After(releaseEvery):
		}
		for _, r := range n.replicas.Ledger().All() {
			if r.Gone || r.Retired || !hasLeft(r.Object) {
				continue
			}
			if err := n.replicas.Ledger().Modify(ctx, r.Object.Namespace, r.Object.Name, release); err != nil && ctx.Err() == nil {
				n.cfg.Logger.Warn("cannot record that a disk is unmounted, retrying", "namespace", r.Object.Namespace, "volume", r.Object.Name, "err", err)
			}
		}
	}
}

// checkWrittenBack refuses a Volume whose owner has ended, while its disk may still be written back.
func (ad *admitter) checkWrittenBack(ctx context.Context, o *v1alpha1.VolumeObject) *refusal {
	if !ad.isWritingBack(ctx, o) || ad.waits.since(o.Status.OwnerUID, ad.cfg.WriteBackWait) > ad.cfg.WriteBackWait {
		return nil
	}
	return &refusal{reason: "VolumeWritingBack", terminating: true, brief: true, err: status.Errorf(codes.FailedPrecondition,
		"node %s is writing back the data that pod %s left in Volume %s; this pod starts afterward, or after %v",
		o.PodNode(), o.Status.OwnerPod, o.Name, ad.cfg.WriteBackWait)}
}

func (ad *admitter) isWritingBack(ctx context.Context, o *v1alpha1.VolumeObject) bool {
	if p := ad.pods.get(o.Status.OwnerUID); p != nil {
		p.live.Lock()
		defer p.live.Unlock()
		// Any disk of the pod counts, because a sidecar exits when one of its volumes is fenced.
		return slices.ContainsFunc(slices.Collect(maps.Values(p.serving)), (*serving).hasAttachedDisk)
	} else if o.PodNode() == ad.cfg.Node || !volume.MayWriteBack(o) {
		return false
	}
	var node corev1.Node
	_, err := ad.read(ctx, &node, "v1", "nodes", o.PodNode())
	return err != nil || slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// writeBackWaits records when pods began to wait for each predecessor. Its zero value is empty.
type writeBackWaits struct {
	mu    sync.Mutex
	began map[string]time.Time // by the predecessor's UID
}

// since returns how long ago the first pod waited for a predecessor. It forgets the waits that ended long ago.
func (w *writeBackWaits) since(uid string, limit time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.began, func(_ string, at time.Time) bool { return time.Since(at) > limit+time.Hour })
	if w.began == nil {
		w.began = map[string]time.Time{}
	}
	if w.began[uid].IsZero() {
		w.began[uid] = time.Now()
	}
	return time.Since(w.began[uid])
}
