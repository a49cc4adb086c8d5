package admin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestDoctorReportsWhetherARollbackIsPossible(t *testing.T) {
	o := volumetest.Ready("db-0", "n1", "n2")
	one, two := &health.Node{DiskFormat: 1}, &health.Node{DiskFormat: 2}
	for want, reports := range map[string][2]*health.Node{
		"":                           {two, {}},
		"every replica has format 1": {one, one},
		"is unknown on n2":           {one, nil},
		"is unknown on n1":           {two, one},
		"on n2 still has format 2":   {one, {DiskFormat: 1, Unconverted: []string{o.ID()}}},
	} {
		findings := examineDiskFormat(&rules.State{Volumes: []*v1alpha1.VolumeObject{o},
			Nodes: map[string]rules.Node{"n1": {Report: reports[0]}, "n2": {Report: reports[1]}}})
		if want == "" {
			require.Empty(t, findings)
			continue
		}
		require.Len(t, findings, 1)
		require.Contains(t, findings[0].Text, want)
	}
}
