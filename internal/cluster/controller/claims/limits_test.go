package claims

import (
	"testing"

	"github.com/stretchr/testify/require"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/volume/pvc"
)

func TestClaimsShareTheBudget(t *testing.T) {
	w := newWorld(t)
	w.Limits.Volumes = 2 << 30
	for _, name := range []string{"a", "b", "c"} {
		w.addClaim(name)
	}
	w.settle()
	require.Len(t, w.Volumes, 2)
	require.Contains(t, w.events[budget.ReasonExceeded], "use 2Gi of its budget of 2Gi")

	w.Claims[0].Spec.Resources.Requests = storage("2Gi")
	w.settle()
	require.EqualValues(t, 1<<30, w.Volumes[0].Spec.Size)

	w.Namespaces["shop"].Annotations = map[string]string{v1alpha1.AnnotationBudget: "0"}
	w.settle()
	require.Contains(t, w.events[budget.ReasonInvalid], "allowed is a size")
	require.Len(t, w.Volumes, 2)

	w.Namespaces["shop"].Annotations[v1alpha1.AnnotationBudget] = "4Gi"
	w.settle()
	require.Len(t, w.Volumes, 3)
	require.EqualValues(t, 2<<30, w.Volumes[0].Spec.Size)

	w.Namespaces["shop"].Annotations[v1alpha1.AnnotationBudget] = "1Gi"
	w.settle()
	require.Len(t, w.Volumes, 3)
	require.Contains(t, w.events[budget.ReasonExceeded], "They keep working")
}

func TestInstallationAndClassRestrictClaims(t *testing.T) {
	w := newWorld(t)
	w.addClaim("data")
	w.Limits.MaxSize = 512 << 20
	require.Empty(t, w.settle())
	require.Contains(t, w.events["ProvisioningFailed"], "at most 512Mi")

	class := w.VolumeClasses[w.DefaultClass]
	class.Namespaces = []string{"sh", "team-*"}
	w.Limits.MaxSize, w.VolumeClasses[w.DefaultClass] = 0, class
	require.Empty(t, w.settle())
	require.Contains(t, w.events["ProvisioningFailed"], "is not available in namespace shop")
	class.Namespaces[0] = "sh*"
	w.settle()
	require.Len(t, w.Volumes, 1)
}

func TestAttributesClassSetsLimits(t *testing.T) {
	w := newBoundWorld(t)
	w.AttributesClasses = map[string]*storagev1.VolumeAttributesClass{
		"fast": {DriverName: pvc.Driver, Parameters: map[string]string{"limits.iops": "3000", "limits.bandwidth": "125Mi"}},
		"zero": {DriverName: pvc.Driver, Parameters: map[string]string{"limits.iops": "0"}},
		"typo": {DriverName: pvc.Driver, Parameters: map[string]string{"iops": "3000"}},
		"ebs":  {DriverName: "ebs.csi.aws.com"},
	}
	want := v1alpha1.IOLimits{IOPS: 3000, Bandwidth: "125Mi"}
	w.Claims[0].Spec.VolumeAttributesClassName = new("fast")
	w.settle()
	require.Equal(t, want, w.Volumes[0].Spec.Limits)
	require.Equal(t, new("fast"), w.Claims[0].Status.CurrentVolumeAttributesClassName)
	for name, message := range map[string]string{"zero": "from 100 to", "typo": "limits.iops", "ebs": "belongs to the driver",
		"absent": "does not exist"} {
		w.Claims[0].Spec.VolumeAttributesClassName = &name
		w.settle()
		require.Contains(t, w.events["VolumeModifyFailed"], message)
		require.Equal(t, name, w.Claims[0].Status.ModifyVolumeStatus.TargetVolumeAttributesClassName)
		require.Equal(t, want, w.Volumes[0].Spec.Limits)
	}
}
