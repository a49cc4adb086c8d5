package admission

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook"
)

// changeClass submits a change of a class with the bucket s3://first, in a cluster with one object. An
// empty url deletes the class, and "none" removes its bucket. It returns the refusal, or "".
func changeClass(t *testing.T, existing client.Object, name, url, movedTo string, status ...string) string {
	scheme := runtime.NewScheme()
	require.NoError(t, errors.Join(corev1.AddToScheme(scheme), v1alpha1.AddToScheme(scheme), snapv1.AddToScheme(scheme), groupv1.AddToScheme(scheme)))
	api := fake.NewClientBuilder().WithScheme(scheme).WithObjects(existing).Build()
	class := func(url string) []byte {
		bucket := fmt.Sprintf(`, "bucket": {"url": %q, "secret": "s"}`, url)
		if url == "none" {
			bucket = ""
		}
		return fmt.Appendf(nil, `{"metadata": {"name": %q, "annotations": {"remora.dev/bucket-moved": %q}},
			"spec": {"sealing": "off"%s}, "status": {"bucket": {%s}}}`, name, movedTo, bucket, strings.Join(status, ","))
	}
	var req admission.Request
	req.Name, req.Kind.Kind, req.Operation = name, v1alpha1.KindVolumeClass, admissionv1.Delete
	if req.OldObject.Raw = class("s3://first"); url != "" {
		req.Operation, req.Object.Raw = admissionv1.Update, class(url)
	}
	if url == "new" {
		req.Operation, req.OldObject.Raw, req.Object.Raw = admissionv1.Create, nil, class("none")
	}
	r, _ := updates{classes: &classes{cached: api, live: api}, mode: webhook.Node}.validate(t.Context(), req)
	if r.Allowed {
		return ""
	}
	return r.Result.Message
}

func TestAClassThatIsNeededIsKept(t *testing.T) {
	plain := volumetest.Ready("db-0", "n1")
	plain.Spec.Class = "backed"
	cold, clone := plain.DeepCopy(), volumetest.Ready("clone", "n1")
	cold.Status.Cold = v1alpha1.ColdStatus{Class: "backed", Bucket: "s3://first"}
	clone.Status.Source.Class = "backed"
	unready := &snapv1.VolumeSnapshotContent{Name: "monday", Spec: snapv1.VolumeSnapshotContentSpec{
		Driver: pvc.Driver, Source: snapv1.VolumeSnapshotContentSource{SnapshotHandle: new("shop/backed/monday")}}}
	ready := unready.DeepCopy()
	ready.Status = &snapv1.VolumeSnapshotContentStatus{ReadyToUse: new(true)}
	moved := cold.DeepCopy()
	moved.Status.Cold.Bucket = "s3://former"
	stored := &v1alpha1.Snapshot{Namespace: "shop", Name: "monday",
		Status: v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotStored, Class: "backed"}}
	const checked = `"url": "s3://first", "former": ["s3://former"]`
	require.Contains(t, changeClass(t, moved, "backed", "none", "none", checked), "cold data")
	require.Empty(t, changeClass(t, stored, "backed", "none", "none", checked))
	require.Empty(t, changeClass(t, stored, "backed", "", "none", checked))

	for name, c := range map[string]struct {
		existing client.Object
		named    string // in each refusal
		// Whether the deletion, a new URL and a confirmed move are refused, for a bucket that was never checked.
		deletion, url, move bool
	}{
		"Volume":             {plain, "Volume shop/data-db-0", true, false, false},
		"cold data":          {cold, "Volume shop/data-db-0", true, true, true},
		"deleted Volume":     {volume.Tombstone{Volume: plain}.ConfigMap(""), "", false, false, false},
		"deleted cold data":  {volume.Tombstone{Volume: cold}.ConfigMap(""), "deleted Volume shop/data-db-0", true, true, true},
		"purged cold data":   {volume.Tombstone{Volume: cold, Purge: true}.ConfigMap(""), "", false, false, false},
		"source of a clone":  {clone, "Volume shop/data-clone", true, true, false},
		"content":            {ready, "VolumeSnapshotContent monday", true, true, false},
		"Snapshot":           {stored, "Snapshot shop/monday", true, true, false},
		"content, not found": {unready, "", false, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(refused bool, refusal string) {
				t.Helper()
				if require.Equal(t, refused, refusal != "", refusal); refused {
					require.Contains(t, refusal, c.named)
				}
			}
			check(c.deletion, changeClass(t, c.existing, "backed", "", ""))
			check(c.url, changeClass(t, c.existing, "backed", "s3://second", "s3://third"))
			check(c.move, changeClass(t, c.existing, "backed", "s3://second", "s3://second"))
			check(c.url, changeClass(t, c.existing, "backed", "none", "", checked))
			check(false, changeClass(t, c.existing, "backed", "s3://second", "", checked))
			check(false, changeClass(t, c.existing, "other", "", ""))
		})
	}
}

func TestAClassIsDeletedIfTheBuiltInOneServesItsVolumes(t *testing.T) {
	o := volumetest.Ready("db-0", "n1")
	require.Contains(t, changeClass(t, o, o.Spec.Class, "", ""), "cannot be deleted", "the built-in class encrypts")
	o.Status.KeyID = "key"
	require.Empty(t, changeClass(t, o, o.Spec.Class, "", ""))
}

func TestANewClassMustOpenTheVolumesOfTheBuiltInOne(t *testing.T) {
	o := volumetest.Ready("db-0", "n1")
	o.Status.KeyID = "key"
	require.Contains(t, changeClass(t, o, o.Spec.Class, "new", ""), "spec.sealing")
	require.Empty(t, changeClass(t, o, "other", "new", ""))
}
