package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestAReaderFailsOverWithoutReplicas(t *testing.T) {
	w := newClaimWorld(t)
	w.Bound["shop/web"] = &v1alpha1.VolumeObject{Spec: v1alpha1.VolumeObjectSpec{ReadOnly: true}}
	w.Volumes[0].Status.OwnerPod, w.Volumes[0].Status.OwnerUID = "", ""
	w.stale["n1"], w.off["n1"] = true, w.Now
	require.Contains(t, w.run(time.Minute), "PodFailedOver")
}
