package diagnosis

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

func TestEvictionThatCannotEnd(t *testing.T) {
	s := diagnosistest.Healthy()
	o := s.Volumes[0]
	var class v1alpha1.VolumeClassSpec
	class.Bucket.URL = "https://s3.example/volumes"
	s.Classes = map[string]v1alpha1.VolumeClassSpec{"cold": class}
	o.Status.Cold, o.Status.EvictAbove = v1alpha1.ColdStatus{Class: "cold", Bucket: class.Bucket.URL}, 16<<20
	needed := o.Spec.Size - volume.OnDisk(o.Spec.Size, o.Status.EvictAbove)
	firstFinding := func(capacity int64) finding.Finding {
		s.Nodes["n2"].Report.Disks = []health.Disk{{Path: "/data", Capacity: capacity}}
		e := &examination{State: s}
		e.coldData()
		return e.findings[0]
	}

	require.Equal(t, finding.Fine, firstFinding(needed).Level)
	kept := firstFinding(needed - 1)
	require.Equal(t, finding.Warns, kept.Level)
	require.Contains(t, kept.Text, "VolumeClass cold would exceed the overcommit ratio of the disk /data on node n2")
}
