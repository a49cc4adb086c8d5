package loops

import (
	"context"
	"strings"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// tenantOf returns the namespace whose workers and memory a task uses, given the task's key. Tasks that
// belong to no tenant share the namespace "".
func (s *Set) tenantOf(ctx context.Context, key any) string {
	switch key := key.(type) {
	case interface{ Tenant() string }:
		return key.Tenant()
	case pvc.Handle:
		return key.Namespace
	case reconcile.Request:
		return s.tenantOfObject(ctx, key.NamespacedName)
	case client.ObjectKey:
		return s.tenantOfObject(ctx, key)
	}
	return ""
}

// tenantOfObject returns an object's namespace. For a VolumeSnapshotContent or a tombstone, it returns
// the namespace that the object was created for.
func (s *Set) tenantOfObject(ctx context.Context, key client.ObjectKey) string {
	switch key.Namespace {
	case "":
		if strings.HasPrefix(key.Name, pvc.GroupContentPrefix) {
			var group groupv1.VolumeGroupSnapshotContent
			_ = s.Cached.Get(ctx, key, &group) // a missing content belongs to no tenant
			return group.Spec.VolumeGroupSnapshotRef.Namespace
		}
		var content snapv1.VolumeSnapshotContent
		if s.Cached.Get(ctx, key, &content) == nil {
			return content.Spec.VolumeSnapshotRef.Namespace
		}
	case v1alpha1.KeysNamespace:
		var record corev1.ConfigMap
		if s.Cached.Get(ctx, key, &record) != nil {
			break
		}
		if t, err := volume.ParseTombstone(&record); err == nil {
			return t.Volume.Namespace
		}
	}
	return key.Namespace
}
