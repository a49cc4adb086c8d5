package claims

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// handedOverWorld has a PV of namespace shop that is bound to a claim in namespace lab.
func handedOverWorld(t *testing.T) *world {
	w := newBoundWorld(t)
	w.Classes = map[string]v1alpha1.VolumeClassSpec{w.Volumes[0].Spec.Class: {}}
	class := w.Classes[w.Volumes[0].Spec.Class]
	class.Bucket.URL = "s3://volumes"
	w.Classes[w.Volumes[0].Spec.Class] = class
	w.Namespaces["lab"] = w.Namespaces["shop"].DeepCopy()
	w.Namespaces["shop"].Annotations = map[string]string{v1alpha1.AnnotationHandOverTo: "lab"}
	w.Claims = nil
	w.bindTo("lab")
	return w
}

func (w *world) bindTo(namespace string) {
	c := w.addClaim("restored")
	c.Namespace, c.Spec.VolumeName = namespace, w.PVs[0].Name
	w.PVs[0].Spec.ClaimRef = &corev1.ObjectReference{Namespace: namespace, Name: c.Name, UID: c.UID}
}

func TestAnImportNeedsAGrantAndAReservation(t *testing.T) {
	for text, change := range map[string]func(*world){
		"has not granted its data": func(w *world) {
			w.Namespaces["shop"].Annotations = map[string]string{v1alpha1.AnnotationCloneTo: "*"}
		},
		"no administrator has chosen": func(w *world) {
			metav1.SetMetaDataAnnotation(&w.PVs[0].ObjectMeta, annotationBoundByController, "yes")
		},
		"to Retain, and then delete": func(w *world) {
			second := w.PVs[0].DeepCopy()
			second.Name, second.Spec.ClaimRef = "second", nil
			w.PVs = append(w.PVs, second)
		},
		"has none":         func(w *world) { w.Classes = nil },
		"has not opted in": func(w *world) { w.Namespaces["lab"].Labels = nil },
	} {
		w := handedOverWorld(t)
		change(w)
		require.Empty(t, w.settle())
		require.Contains(t, w.events["VolumeRefused"], text)
	}
}

func TestAnImportDeletesItsSourceLast(t *testing.T) {
	w := handedOverWorld(t)
	w.settle()
	require.Len(t, w.Volumes, 2)
	require.True(t, w.Volumes[1].AwaitsSource())

	// The source must not change while it is being copied.
	importing := w.Claims
	w.Claims = nil
	w.bindTo("shop")
	w.settle()
	require.Contains(t, w.events["VolumeRefused"], "has begun to import")

	w.Claims, w.PVs[0].Spec.ClaimRef = importing, &corev1.ObjectReference{Namespace: "lab", Name: "restored", UID: importing[0].UID}
	w.Volumes[1].Spec.From = "copy@1"
	w.settle()
	require.Len(t, w.Volumes, 1)
	require.Equal(t, "lab", w.Volumes[0].Namespace)
}

func TestAnUndeletedSourceCannotBeClaimedDuringItsImport(t *testing.T) {
	w := handedOverWorld(t)
	w.Volumes[0] = volume.Undeleted(w.Volumes[0])
	w.settle()
	require.Len(t, w.Volumes, 2)

	w.Claims = nil
	w.bindTo("shop")
	w.settle()
	require.Contains(t, w.events["VolumeRefused"], "has begun to import")
}

// TestAnUndeletedSourceIsNotImportedAgain deletes the imported Volume, which has the only current data.
func TestAnUndeletedSourceIsNotImportedAgain(t *testing.T) {
	for _, evidence := range []string{"tombstone", "annotation"} {
		w := handedOverWorld(t)
		w.settle()
		source, imported := w.Volumes[0], w.Volumes[1]
		imported.Spec.From = "copy@1"
		if evidence == "tombstone" {
			w.Tombstones = append(w.Tombstones, volume.Tombstone{Volume: imported}.ConfigMap(""))
		} else {
			w.settle()
		}
		w.Volumes = []*v1alpha1.VolumeObject{volume.Undeleted(source)}
		require.Empty(t, w.settle(), evidence)
		require.Contains(t, w.events["VolumeMissing"], "undelete -n lab "+imported.ID(), evidence)
	}
}

// abandonedImport returns a deleted copy. Its source has been claimed since, and is handed over again.
func abandonedImport(t *testing.T) (*world, *v1alpha1.VolumeObject) {
	w := handedOverWorld(t)
	w.settle()
	abandoned := w.Volumes[1]
	abandoned.Spec.From = "copy@1"
	w.Claims, w.Volumes = nil, w.Volumes[:1]
	w.bindTo("shop")
	w.settle()
	require.EqualValues(t, w.Claims[0].UID, w.Volumes[0].Labels[pvc.LabelUID])
	w.Claims = nil
	w.bindTo("lab")
	return w, abandoned
}

func TestAnOutdatedImportIsNotAssigned(t *testing.T) {
	w, abandoned := abandonedImport(t)
	w.Volumes = append(w.Volumes, volume.Undeleted(abandoned))
	require.Empty(t, w.settle())
	require.Contains(t, w.events["VolumeRefused"], "is an outdated copy")
}

func TestAnOutdatedImportStartsOver(t *testing.T) {
	w, abandoned := abandonedImport(t)
	w.Tombstones = append(w.Tombstones, volume.Tombstone{Volume: abandoned}.ConfigMap(""))
	w.settle()
	require.Len(t, w.Volumes, 2)
	require.True(t, w.Volumes[1].AwaitsSource())
}

// TestAnOutdatedImportKeepsItsSource covers the PVs that name the copy itself, which may have its own writes.
func TestAnOutdatedImportKeepsItsSource(t *testing.T) {
	for _, by := range []string{"handle", "annotation"} {
		w, abandoned := abandonedImport(t)
		if handle := pvc.HandleOf(abandoned).String(); by == "handle" {
			w.PVs[0].Spec.CSI.VolumeHandle = handle
		} else {
			metav1.SetMetaDataAnnotation(&w.PVs[0].ObjectMeta, annotationImportedAs, handle)
		}
		w.Volumes = append(w.Volumes, volume.Undeleted(abandoned))
		w.settle()
		require.Len(t, w.Volumes, 2, by)
		require.Empty(t, w.Volumes[0].Status.HandedOverTo, by)
		require.EqualValues(t, w.Claims[0].UID, w.Volumes[1].Labels[pvc.LabelUID], by)
	}
}

func TestAThirdNamespaceCannotImportTheOutdatedSource(t *testing.T) {
	w := handedOverWorld(t)
	w.Namespaces["shop"].Annotations[v1alpha1.AnnotationHandOverTo] = "*"
	w.Namespaces["third"] = w.Namespaces["lab"].DeepCopy()
	w.settle()
	source := w.Volumes[0]
	w.Volumes[1].Spec.From = "copy@1"
	w.settle()

	w.Claims, w.Volumes = nil, append(w.Volumes, volume.Undeleted(source))
	w.bindTo("third")
	require.Empty(t, w.settle())
	require.Contains(t, w.events["VolumeRefused"], "namespace lab has imported")
}

func TestTheDataMoverGetsAnEmptyVolume(t *testing.T) {
	w := newWorld(t)
	c := w.addClaim("temporary")
	c.Labels = map[string]string{volume.LabelRestored: "r"}
	require.Empty(t, w.settle())
	c.OwnerReferences = []metav1.OwnerReference{{APIVersion: "velero.io/v2alpha1", Kind: "DataDownload", Controller: new(true)}}
	w.settle()
	require.Len(t, w.PVs, 1)
}

func TestAnImportStaysOutdatedIfItsSourceIsDeleted(t *testing.T) {
	w, abandoned := abandonedImport(t)
	source := w.Volumes[0]
	w.Volumes = nil
	for _, o := range []*v1alpha1.VolumeObject{abandoned, source} {
		w.Tombstones = append(w.Tombstones, volume.Tombstone{Volume: o}.ConfigMap(""))
	}
	require.Empty(t, w.settle())
	require.Contains(t, w.events["VolumeRefused"], "undelete -n shop "+source.ID())

	w.Volumes, w.Tombstones = append(w.Volumes, volume.Undeleted(volume.Undeleted(source))), w.Tombstones[:1]
	w.settle()
	require.Len(t, w.Volumes, 2)
	require.True(t, w.Volumes[1].AwaitsSource(), "the import starts over")
}
