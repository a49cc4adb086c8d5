package diagnosis

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestTheLocalBucketIsGrownWithHelm(t *testing.T) {
	o := &v1alpha1.VolumeObject{}
	o.Namespace, o.Spec.Claim, o.Spec.Size = "shop", v1alpha1.LocalBucketName, 200<<20
	require.Contains(t, growSizeCommand(o), "patch pvc")
	o.Namespace = v1alpha1.LocalBucketName
	require.Regexp(t, `^helm upgrade .* --set localBucket.size=400Mi$`, growSizeCommand(o))
}
