package snapshots

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/admintest"
	"github.com/remora-storage/remora/tiering/change"
	"github.com/remora-storage/remora/volume/pvc"
)

// snapshotCluster has the claim "a" with the Volume pvc-a. Snapshot "earlier" belongs to a deleted
// claim of the same name, and "both" includes a second volume.
func snapshotCluster(t *testing.T, out io.Writer) *admin.Cluster {
	c, class := tieredCluster(t, out, nil), "fast"
	o := &v1alpha1.VolumeObject{Namespace: "shop", Name: "pvc-a", UID: "id",
		Labels: map[string]string{pvc.LabelUID: "a"}}
	o.Spec.Claim, o.Spec.Size = "a", 1<<30
	objects := []client.Object{o, &corev1.Namespace{Name: "shop"},
		&storagev1.StorageClass{Name: class, Provisioner: pvc.Driver},
		&corev1.PersistentVolumeClaim{Namespace: "shop", Name: "a", UID: "a",
			Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &class}}}
	for name, members := range map[string][]v1alpha1.SnapshotVolume{
		"earlier": {{Name: "a", ID: "old", Number: 1}},
		"single":  {{Name: "a", ID: "id", Number: 1}},
		"both":    {{Name: "a", ID: "id", Number: 2, Bytes: 1 << 29}, {Name: "b", ID: "other", Number: 1}},
	} {
		objects = append(objects, &v1alpha1.Snapshot{Namespace: "shop", Name: name,
			Status: v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotStored, Volumes: members}})
	}
	for _, o := range objects {
		require.NoError(t, c.Objects.Create(t.Context(), o))
	}
	return c
}

func TestSnapshotCreateListShow(t *testing.T) {
	var out strings.Builder
	c := snapshotCluster(t, &out)
	require.NoError(t, Snapshots(t.Context(), c, "b", true))
	require.Contains(t, out.String(), `"name": "both"`)
	require.NotContains(t, out.String(), "single")
	require.NoError(t, ShowSnapshot(t.Context(), c, "pvc-a@2", false))
	require.Regexp(t, `volume +a@2, 512`, out.String())
	require.ErrorContains(t, SnapshotVolume(t.Context(), c, "monday", "", false, 0), "select pods with -l")
	require.NoError(t, SnapshotVolume(t.Context(), c, "pvc-a", "", false, 0))
	require.NoError(t, Snapshots(t.Context(), c, "a", false))
	require.Regexp(t, `pvc-a-\d{8}-\d{6} .* Pending`, out.String())
}

func TestSnapshotOfAVolumeWithoutAPod(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	require.NoError(t, c.Objects.Create(t.Context(),
		&corev1.Pod{Namespace: "shop", Name: "db-0", Status: corev1.PodStatus{Phase: corev1.PodRunning}}))
	specOf := func(volume, pod string) v1alpha1.SnapshotSpec {
		o := &v1alpha1.VolumeObject{Namespace: "shop", Name: volume, Status: v1alpha1.VolumeObjectStatus{OwnerPod: pod}}
		return snapshotSpecOf(t.Context(), c, o)
	}
	require.Equal(t, v1alpha1.SnapshotSpec{Volumes: []string{"data-db-0"}}, specOf("data-db-0", "db-0"))
	require.Equal(t, v1alpha1.SnapshotSpec{Claims: []string{"data-db-1"}}, specOf("data-db-1", "db-1"))
	require.Empty(t, specOf("a", "db-1").Claims, "the claim a has another Volume")
}

func TestSnapshotDeleteSparesOtherVolumes(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ends the wait for the controller; the fake client ignores cancellation
	require.ErrorContains(t, DeleteSnapshot(ctx, c, "a@both"), "only be deleted as a whole")
	require.ErrorContains(t, DeleteSnapshot(ctx, c, "@earlier"), "invalid snapshot")
	require.ErrorIs(t, DeleteSnapshot(ctx, c, "a@1"), errAmbiguousSnapshot)
	require.ErrorIs(t, DeleteSnapshot(ctx, c, "pvc-a@earlier"), errNoSnapshot)
	require.ErrorIs(t, DeleteSnapshot(ctx, c, "pvc-a@1"), context.Canceled)
	all, err := listSnapshots(t.Context(), c, "")
	require.NoError(t, err)
	for _, s := range all {
		require.Equal(t, s.Name == "single", s.Annotations[v1alpha1.AnnotationDeleteData] == "true", s.Name)
	}
}

func TestSnapshotRestore(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	for want, r := range map[string]RestoreRequest{
		"invalid --to":                   {From: "a@2", To: ""},
		"no such snapshot":               {From: "a@9", To: "x"},
		"already exists":                 {From: "a@2", To: "a"},
		"set --size and --storage-class": {From: "b@1", To: "x"},
		`--size "much"`:                  {From: "a@2", To: "x", Size: "much"},
		"less than the snapshot":         {From: "a@2", To: "x", Size: "100Mi"},
		"invalid --storage-class":        {From: "a@2", To: "x", StorageClass: "nfs"},
	} {
		require.ErrorContains(t, Restore(t.Context(), c, r), want)
	}
	for want, r := range map[string]RestoreRequest{
		"a@both 1Gi fast":    {From: "a@2", To: "x"},
		"id@latest 1Gi fast": {From: "pvc-a@latest", To: "y"},
		"b@both 2Gi fast":    {From: "b@1", To: "z", Size: "2Gi", StorageClass: "fast"},
	} {
		require.NoError(t, Restore(t.Context(), c, r))
		var claim corev1.PersistentVolumeClaim
		require.NoError(t, c.Objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: r.To}, &claim))
		require.Equal(t, want, fmt.Sprintf("%s %s %s", claim.Annotations["remora.dev/from"],
			claim.Spec.Resources.Requests.Storage(), pvc.ClassOf(&claim.Spec)))
	}
}

// TestRestoreOfLatestNamesTheVolume covers a recovery drill, whose volume has the same name in the same bucket.
func TestRestoreOfLatestNamesTheVolume(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	from := func(reference, to string) string {
		require.NoError(t, Restore(t.Context(), c, RestoreRequest{From: reference, To: to}))
		var claim corev1.PersistentVolumeClaim
		require.NoError(t, c.Objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: to}, &claim))
		return claim.Annotations["remora.dev/from"]
	}
	require.Equal(t, "a@latest", from("a@latest", "w"), "the snapshots may be those of a predecessor")

	o, err := c.VolumeOrClaim(t.Context(), "a")
	require.NoError(t, err)
	o.Status.Backup.RecoveryPoint = metav1.Now()
	require.NoError(t, c.Objects.Update(t.Context(), o))
	require.Equal(t, "id@latest", from("a@latest", "x"))
	require.Equal(t, "id", from("a", "y"))
	require.Equal(t, "a@2027-01-01T00:00:00Z", from("a@2027-01-01T00:00:00Z", "z"))
}

func TestRestoreOfClaimSnapshots(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	named := func(name string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Namespace: "shop", Name: name, UID: "uid"}
	}
	stored := func(name string, members ...v1alpha1.SnapshotVolume) client.Object {
		return &v1alpha1.Snapshot{ObjectMeta: named(name), Spec: v1alpha1.SnapshotSpec{Claim: "a"},
			Status: v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotStored, Volumes: members}}
	}
	for _, o := range []client.Object{&snapv1.VolumeSnapshot{ObjectMeta: named("monday")}, stored("unmounted"),
		stored("snapcontent-uid", v1alpha1.SnapshotVolume{Name: "a", ID: "id", Number: 3})} {
		require.NoError(t, c.Objects.Create(t.Context(), o))
	}
	var claim corev1.PersistentVolumeClaim
	require.NoError(t, c.Objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: "a"}, &claim))
	claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany}
	require.NoError(t, c.Objects.Update(t.Context(), &claim))

	require.ErrorContains(t, Restore(t.Context(), c, RestoreRequest{From: "a@unmounted", To: "x"}), "is empty")
	require.NoError(t, Restore(t.Context(), c, RestoreRequest{From: "a@monday", To: "x"}))
	require.NoError(t, c.Objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: "x"}, &claim))
	require.Equal(t, "a@snapcontent-uid", claim.Annotations["remora.dev/from"])
	require.False(t, pvc.ReadOnly(&claim.Spec))
	require.ErrorContains(t, DeleteSnapshot(t.Context(), c, "a@monday"), "claim x has yet to be restored")
}

func TestSnapshotDiffReachesThePod(t *testing.T) {
	c := tieredCluster(t, io.Discard, nil)
	var got change.Change
	diff := func(volume, newer string) error {
		return DiffSnapshots(t.Context(), c, volume, "1", newer, func(c change.Change) error { got = c; return nil })
	}
	require.NoError(t, diff("claim", "2"))
	require.Equal(t, change.Change{Kind: change.Added, Path: "\xfffrom=1&to=2&volume=data-db"}, got)
	require.ErrorIs(t, diff("claim", "cut"), io.ErrUnexpectedEOF)
	require.EqualError(t, diff("claim", "bad"), "bucket unavailable")
	require.ErrorContains(t, diff("data-gone", "2"), "no running pod")
	require.ErrorContains(t, diff("data-old", "2"), "sidecar is older")
}

func TestASnapshotsMessageForgesNoLine(t *testing.T) {
	var out strings.Builder
	snapshot := &v1alpha1.Snapshot{Status: v1alpha1.SnapshotStatus{Message: "\x1b[2J\u202e\nFORGED"}}
	c := &admin.Cluster{Out: &out}
	require.NoError(t, printSnapshots(c, []foundSnapshot{{Snapshot: snapshot}}))
	require.Contains(t, out.String(), `\u001b[2J\u202e FORGED`)
}

func tieredCluster(t *testing.T, out io.Writer, disconnected chan<- bool) *admin.Cluster {
	cfg, objects := admintest.Cluster(t, disconnected)
	c, err := admin.Connect(cfg, "shop", out)
	require.NoError(t, err)
	c.Objects = objects
	return c
}

func TestTheLatestOfSeveralDeletedVolumesIsRefused(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	require.NoError(t, c.Objects.Delete(t.Context(), &v1alpha1.VolumeObject{Namespace: "shop", Name: "pvc-a"}))
	require.NoError(t, c.Objects.Delete(t.Context(), &corev1.PersistentVolumeClaim{Namespace: "shop", Name: "a"}))
	r := RestoreRequest{From: "a@latest", To: "copy", Size: "1Gi", StorageClass: "fast"}
	err := Restore(t.Context(), c, r)
	require.ErrorIs(t, err, errAmbiguousSnapshot)
	require.ErrorContains(t, err, "old@latest")
	r.From = "old@latest"
	require.NoError(t, Restore(t.Context(), c, r))
}
