package claims

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestAVolumeGrowsOnRequest(t *testing.T) {
	for request, want := range map[string]int64{"2Gi": 2 << 30, "5Gi": 1 << 30, "1Mi": 1 << 30, "large": 1 << 30, "1e999999999": 1 << 30} {
		w, o := newWorld(t), volumetest.Ready("db-0", "n1")
		class := w.VolumeClasses[o.Spec.Class]
		class.MaxSize = 4 << 30
		w.VolumeClasses[o.Spec.Class], w.Volumes = class, append(w.Volumes, o)
		o.Annotations = map[string]string{v1alpha1.AnnotationSize: request}
		w.settle()
		require.Equal(t, want, w.Volumes[0].Spec.Size, request)
		require.NotContains(t, w.Volumes[0].Annotations, v1alpha1.AnnotationSize, request)
	}
}

func TestAClaimGetsOnlyAVolumeOfItsNamespace(t *testing.T) {
	for namespace, pvs := range map[string]int{"shop": 1, "bank": 0} {
		w, o := newWorld(t), volumetest.Ready("db-0", "n1")
		o.Namespace, w.Volumes = namespace, append(w.Volumes, o)
		w.addClaim("data").Annotations[v1alpha1.AnnotationVolume] = o.Name
		w.settle()
		require.Len(t, w.PVs, pvs, namespace)
		require.Len(t, w.Volumes, 1, "the claim must not get an empty volume instead")
	}
}
