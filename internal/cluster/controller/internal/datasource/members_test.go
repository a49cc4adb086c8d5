package datasource

import (
	"testing"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume/pvc"
)

// TestAGroupWithoutAContentIsDeletedWithItsLastMember follows what Velero does with a group.
func TestAGroupWithoutAContentIsDeletedWithItsLastMember(t *testing.T) {
	const group = inventory.GroupContentPrefix + uid
	w := newWorld(t)
	w.upload("other", "unrelated")
	in := w.Inventory("prod", "")
	require.NoError(t, in.Add(t.Context(), inventory.Group{Name: group, Time: time.Now(),
		Members: []inventory.Member{{ID: "source", Number: 1}, {ID: "other", Number: 1}}}))
	w.create(&v1alpha1.Snapshot{Namespace: "prod", Name: group})
	release := func(member string, policy snapv1.DeletionPolicy) {
		w.addContent(member, uid, snapv1.VolumeSnapshotContentSource{SnapshotHandle: new("prod/backed/" + group + "/" + member)})
		w.deleteNamedContent(member, policy)
	}
	restorable := func() bool {
		inv, err := in.Read(t.Context())
		require.NoError(t, err)
		return inv.Group(group) != nil && !inv.Group(group).Deleting
	}

	own := &groupv1.VolumeGroupSnapshotContent{Name: group,
		Spec: groupv1.VolumeGroupSnapshotContentSpec{Driver: pvc.Driver, VolumeGroupSnapshotRef: corev1.ObjectReference{Namespace: "prod", UID: uid}}}
	w.create(own)
	release("other", snapv1.VolumeSnapshotContentDelete)
	require.NoError(t, w.Live.Delete(t.Context(), own))
	release("source", snapv1.VolumeSnapshotContentDelete)
	require.True(t, restorable(), "a member's policy does not count while the group has a content")
	release("other", snapv1.VolumeSnapshotContentRetain)
	require.True(t, restorable(), "one member was retained")
	w.deleteContent(snapv1.VolumeSnapshotContentRetain)
	release("other", snapv1.VolumeSnapshotContentDelete)
	require.False(t, restorable())
}
