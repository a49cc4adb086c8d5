// Package liveneeds reads the input of needs.Derive from the API server. It is separate from
// package needs so that the sidecar, which links that package, does not link an API client.
package liveneeds

import (
	"context"
	"fmt"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
)

// Read lists the Volumes and tombstones of a namespace, or of all if namespace is empty, and all
// snapshot contents. live must not be a cache. Read fails if it cannot read one of those objects,
// because that object could need anything.
func Read(ctx context.Context, live client.Reader, namespace string) (needs.Objects, error) {
	o, err := readVolumes(ctx, live, namespace)
	if err != nil {
		return o, err
	}
	var contents snapv1.VolumeSnapshotContentList
	if err := live.List(ctx, &contents); client.IgnoreNotFound(err) != nil && !apimeta.IsNoMatchError(err) {
		return o, fmt.Errorf("list VolumeSnapshotContents: %w", err)
	}
	// Without the permission, which older manifests lack, the controller takes no group snapshots either.
	var groups groupv1.VolumeGroupSnapshotContentList
	if err := live.List(ctx, &groups); client.IgnoreNotFound(err) != nil && !apimeta.IsNoMatchError(err) && !apierrors.IsForbidden(err) {
		return o, fmt.Errorf("list VolumeGroupSnapshotContents: %w", err)
	}
	o.Contents, o.GroupContents = contents.Items, groups.Items
	return o, nil
}

// ReadWithSnapshots is like Read for all namespaces, and also lists the Snapshots.
func ReadWithSnapshots(ctx context.Context, live client.Reader) (needs.Objects, error) {
	var snapshots v1alpha1.List[v1alpha1.Snapshot]
	if err := live.List(ctx, &snapshots); err != nil {
		return needs.Objects{}, fmt.Errorf("list Snapshots: %w", err)
	}
	o, err := Read(ctx, live, "")
	o.Snapshots = snapshots.Items
	return o, err
}

func readVolumes(ctx context.Context, live client.Reader, namespace string) (o needs.Objects, err error) {
	// A deletion creates the tombstone before it removes the Volume, and an undelete does the reverse.
	// Listing the tombstones before and after the Volumes therefore finds the volume in both cases.
	if o.Tombstones, err = readTombstones(ctx, live, namespace); err != nil {
		return o, err
	}
	var volumes v1alpha1.VolumeObjectList
	if err := live.List(ctx, &volumes, client.InNamespace(namespace)); err != nil {
		return o, fmt.Errorf("list Volumes: %w", err)
	}
	for i := range volumes.Items {
		o.Volumes = append(o.Volumes, &volumes.Items[i])
	}
	later, err := readTombstones(ctx, live, namespace)
	o.Tombstones = append(o.Tombstones, later...)
	return o, err
}

func readTombstones(ctx context.Context, live client.Reader, namespace string) (all []volume.Tombstone, _ error) {
	var list corev1.ConfigMapList
	err := live.List(ctx, &list, client.InNamespace(v1alpha1.KeysNamespace), client.HasLabels{volume.LabelTombstone})
	if err != nil {
		return nil, fmt.Errorf("list the tombstones in namespace %s: %w", v1alpha1.KeysNamespace, err)
	}
	for i := range list.Items {
		if of := list.Items[i].Labels[volume.LabelKeyNamespace]; namespace != "" && of != "" && of != namespace {
			continue // a volume reads only the snapshots of its own namespace
		}
		t, err := volume.ParseTombstone(&list.Items[i])
		if err != nil {
			return nil, fmt.Errorf("%w; fix: restore that ConfigMap from a backup, or remove its label %s",
				err, volume.LabelTombstone)
		}
		if namespace == "" || t.Volume.Namespace == namespace {
			all = append(all, t)
		}
	}
	return all, nil
}
