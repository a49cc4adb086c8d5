package volume_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestEtcdRestoreKeepsTheColdBucket(t *testing.T) {
	backup := volumetest.Ready("db-0", "n1", "n2", "n3")
	seen := backup.DeepCopy()
	seen.Status.Generation++
	seen.Status.Cold = v1alpha1.ColdStatus{Class: "cold", Bucket: "s3://volumes"}
	seen.Status.EvictAbove, seen.Status.EvictAfterSeconds = 1<<30, 60
	require.True(t, volume.Behind(backup, seen))
	volume.Restore(backup, seen, time.Now())
	require.Equal(t, seen.Status.Cold, backup.Status.Cold)
	require.Equal(t, []int64{1 << 30, 60}, []int64{backup.Status.EvictAbove, backup.Status.EvictAfterSeconds})
}
