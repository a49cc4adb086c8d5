package datasource

import (
	"context"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// cloneReplica takes the next step of a clone without a bucket. The keeper on the worker node
// copies its replica of the source and joins the volume. The other replicas are then rebuilt from that
// one.
func (r *Volumes) cloneReplica(ctx context.Context, o *v1alpha1.VolumeObject) error {
	v := o.Volume()
	if v.Phase == v1alpha1.VolumeBootstrapping {
		if err := r.registerUpload(ctx, o); err != nil {
			return err
		}
		volume.CompleteFirstReplica(&v)
		if node := o.Status.Source.Node; node != "" {
			volume.BringTo(&v, node, func(string) bool { return false })
		}
		return r.update(ctx, o, v)
	}
	from, key, reader := &v1alpha1.VolumeObject{}, client.ObjectKey{Namespace: o.Namespace, Name: o.Status.Source.Volume}, r.Cached
	worker := volume.Worker(&v)
	if worker == "" { // the cache could show a source as empty that no longer is
		reader = r.Live
	}
	switch err := reader.Get(ctx, key, from); {
	case apierrors.IsNotFound(err):
		return fmt.Errorf("its Volume was deleted before it was copied; fix: kubectl remora undelete -n %s %s, or delete "+
			"this claim", key.Namespace, key.Name)
	case err != nil:
		return err
	case worker == "" && NeverWritten(from):
		return r.startEmpty(ctx, o)
	case worker == "":
		// The source may have grown while its pod ran. From here on, the keeper checks the size.
		if err := r.checkFitOfVolume(o, from); err != nil {
			return err
		}
		r.chooseUpload(o, &v, from)
	}
	nodes, err := KeeperNodes(ctx, r.Live, r.State(), from)
	if err != nil || slices.Contains(nodes, worker) {
		return err
	}
	if worker = nodes[0]; slices.Contains(nodes, o.Status.Source.Node) {
		worker = o.Status.Source.Node
	}
	volume.SetWorker(&v, worker)
	volume.AdvanceEpoch(&v, from.Status.Epoch-min(v.Epoch, from.Status.Epoch))
	if err = r.update(ctx, o, v); err == nil {
		r.progress(ctx, o, "node %s is copying its replica of claim %s; failures are events of Volume %s",
			worker, from.Spec.Claim, o.Name)
	}
	return err
}

// chooseUpload has the keeper copy a source with cold data to the bucket, because the source may be larger
// than any disk. That requires a clone whose class evicts too.
func (r *Volumes) chooseUpload(o *v1alpha1.VolumeObject, v *v1alpha1.Volume, from *v1alpha1.VolumeObject) {
	class := r.State().Classes[o.Spec.Class]
	if !from.Status.Cold.Bound() || class.Bucket.URL == "" || !spec.EvictionOf(class).Enabled() {
		return
	}
	volume.CloneThroughBucket(v)
	v.FSType = o.Spec.FS
	if cold := &o.Status.Cold; !cold.Bound() {
		cold.Class, cold.Bucket = o.Spec.Class, class.Bucket.URL
	}
	volume.Protect(o)
}

// registerUpload lists such a clone in the bucket, with its wrapped key, before its claim is bound.
func (r *Volumes) registerUpload(ctx context.Context, o *v1alpha1.VolumeObject) error {
	if !volume.ClonedThroughBucket(new(o.Volume())) {
		return nil
	}
	listed := inventory.Volume{Name: o.Spec.Claim, ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID}
	return r.Inventory(o.Namespace, o.Spec.Class).Register(ctx, listed, r.State().Classes[o.Spec.Class].Bucket.RecoveryKey)
}

// KeeperNodes returns the nodes whose keepers can freeze a volume, best first, or why there is none
// yet. Keepers serve only replica groups, so it turns an unused single replica into a group of one.
func KeeperNodes(ctx context.Context, live client.Client, s *rules.State, o *v1alpha1.VolumeObject) ([]string, error) {
	if nodes := s.KeeperNodes(o); len(nodes) > 0 {
		return nodes, nil
	}
	o = o.DeepCopy()
	switch v := o.Volume(); {
	case v.Phase != v1alpha1.VolumeReady:
		return nil, fmt.Errorf("claim %s has no replica yet; fix: start a pod on it", o.Spec.Claim)
	case v.DesiredReplicas() == 1 && s.InUse(o) && !o.KeeperOwned():
		return nil, fmt.Errorf("pod %s uses the only replica of claim %s; fix: stop the pod, or set spec.replicas of "+
			"Volume %s to 3", v.OwnerPod, o.Spec.Claim, o.Name)
	case !v.UsesReplicaGroup():
		volume.Grow(&v, nil)
		volume.Store(o, v, time.Now())
		if err := live.Update(ctx, o); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("waiting for a keeper to serve a replica of claim %s; see kubectl remora status", o.Spec.Claim)
}
