package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/volume/pvc"
)

// snapshotCluster has the claim "a" with the Volume pvc-a. Snapshot "earlier" belongs to a deleted
// claim of the same name, and "both" includes a second volume.
func snapshotCluster(t *testing.T, out io.Writer) *Cluster {
	c, class := tieredCluster(t, out, nil), "fast"
	o := &v1alpha1.VolumeObject{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "pvc-a", UID: "id",
		Labels: map[string]string{pvc.LabelUID: "a"}}}
	o.Spec.Claim, o.Spec.Size = "a", 1<<30
	objects := []client.Object{o, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}},
		&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: class}, Provisioner: pvc.Driver},
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "a", UID: "a"},
			Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &class}}}
	for name, members := range map[string][]v1alpha1.SnapshotVolume{
		"earlier": {{Name: "a", ID: "old", Number: 1}},
		"single":  {{Name: "a", ID: "id", Number: 1}},
		"both":    {{Name: "a", ID: "id", Number: 2, Bytes: 1 << 29}, {Name: "b", ID: "other", Number: 1}},
	} {
		objects = append(objects, &v1alpha1.Snapshot{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name},
			Status: v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotStored, Volumes: members}})
	}
	for _, o := range objects {
		require.NoError(t, c.objects.Create(t.Context(), o))
	}
	return c
}

func TestSnapshotCreateListShow(t *testing.T) {
	var out strings.Builder
	c := snapshotCluster(t, &out)
	require.NoError(t, c.Snapshots(t.Context(), "b", true))
	require.Contains(t, out.String(), `"name": "both"`)
	require.NotContains(t, out.String(), "single")
	require.NoError(t, c.ShowSnapshot(t.Context(), "pvc-a@2", false))
	require.Regexp(t, `volume +a@2, 512`, out.String())
	require.ErrorContains(t, c.SnapshotVolume(t.Context(), "monday", "", false, 0), "select pods with -l")
	require.NoError(t, c.SnapshotVolume(t.Context(), "pvc-a", "", false, 0))
	require.NoError(t, c.Snapshots(t.Context(), "a", false))
	require.Regexp(t, `pvc-a-\d{8}-\d{6} .* Pending`, out.String())
}

func TestSnapshotDeleteSparesOtherVolumes(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ends the wait for the controller; the fake client ignores cancellation
	require.ErrorContains(t, c.DeleteSnapshot(ctx, "a@both"), "only be deleted as a whole")
	require.ErrorContains(t, c.DeleteSnapshot(ctx, "@earlier"), "invalid snapshot")
	require.ErrorIs(t, c.DeleteSnapshot(ctx, "a@1"), errAmbiguousSnapshot)
	require.ErrorIs(t, c.DeleteSnapshot(ctx, "pvc-a@earlier"), errNoSnapshot)
	require.ErrorIs(t, c.DeleteSnapshot(ctx, "pvc-a@1"), context.Canceled)
	all, err := c.listSnapshots(t.Context(), "")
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
		require.ErrorContains(t, c.Restore(t.Context(), r), want)
	}
	for want, r := range map[string]RestoreRequest{
		"a@both 1Gi fast":    {From: "a@2", To: "x"},
		"id@latest 1Gi fast": {From: "pvc-a@latest", To: "y"},
		"b@both 2Gi fast":    {From: "b@1", To: "z", Size: "2Gi", StorageClass: "fast"},
	} {
		require.NoError(t, c.Restore(t.Context(), r))
		var claim corev1.PersistentVolumeClaim
		require.NoError(t, c.objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: r.To}, &claim))
		require.Equal(t, want, fmt.Sprintf("%s %s %s", claim.Annotations["remora.dev/from"],
			claim.Spec.Resources.Requests.Storage(), pvc.ClassOf(&claim.Spec)))
	}
}

// TestRestoreOfLatestNamesTheVolume covers a recovery drill, whose volume has the same name in the same bucket.
func TestRestoreOfLatestNamesTheVolume(t *testing.T) {
	c := snapshotCluster(t, io.Discard)
	from := func(reference, to string) string {
		require.NoError(t, c.Restore(t.Context(), RestoreRequest{From: reference, To: to}))
		var claim corev1.PersistentVolumeClaim
		require.NoError(t, c.objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: to}, &claim))
		return claim.Annotations["remora.dev/from"]
	}
	require.Equal(t, "a@latest", from("a@latest", "w"), "the snapshots may be those of a predecessor")

	o, err := c.volumeOrClaim(t.Context(), "a")
	require.NoError(t, err)
	o.Status.Backup.RecoveryPoint = metav1.Now()
	require.NoError(t, c.objects.Update(t.Context(), o))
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
		require.NoError(t, c.objects.Create(t.Context(), o))
	}
	var claim corev1.PersistentVolumeClaim
	require.NoError(t, c.objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: "a"}, &claim))
	claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany}
	require.NoError(t, c.objects.Update(t.Context(), &claim))

	require.ErrorContains(t, c.Restore(t.Context(), RestoreRequest{From: "a@unmounted", To: "x"}), "is empty")
	require.NoError(t, c.Restore(t.Context(), RestoreRequest{From: "a@monday", To: "x"}))
	require.NoError(t, c.objects.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: "x"}, &claim))
	require.Equal(t, "a@snapcontent-uid", claim.Annotations["remora.dev/from"])
	require.False(t, pvc.ReadOnly(&claim.Spec))
	require.ErrorContains(t, c.DeleteSnapshot(t.Context(), "a@monday"), "claim x has yet to be restored")
}

// diffResponse returns one change whose path is the query. The snapshot "cut" truncates the
// response, and "bad" fails.
func diffResponse(q *http.Request) string {
	var b strings.Builder
	_ = browse.WriteChanges(&b, func(report func(browse.Change) error) error {
		if q.FormValue("to") == "bad" {
			return errors.New("bucket unavailable")
		}
		return report(browse.Change{Kind: browse.Added, Path: "\xff" + q.URL.RawQuery})
	})
	if first, _, _ := strings.Cut(b.String(), "\n"); q.FormValue("to") == "cut" {
		return first
	}
	return b.String()
}

func TestSnapshotDiffReachesThePod(t *testing.T) {
	c := tieredCluster(t, io.Discard, nil)
	var got browse.Change
	diff := func(volume, newer string) error {
		return c.DiffSnapshots(t.Context(), volume, "1", newer, func(c browse.Change) error { got = c; return nil })
	}
	require.NoError(t, diff("claim", "2"))
	require.Equal(t, browse.Change{Kind: browse.Added, Path: "\xfffrom=1&to=2&volume=data-db"}, got)
	require.ErrorIs(t, diff("claim", "cut"), io.ErrUnexpectedEOF)
	require.EqualError(t, diff("claim", "bad"), "bucket unavailable")
	require.ErrorContains(t, diff("data-gone", "2"), "no running pod")
	require.ErrorContains(t, diff("data-old", "2"), "sidecar is older")
}
