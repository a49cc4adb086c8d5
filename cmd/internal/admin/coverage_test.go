package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestCoverageAndItsFindings(t *testing.T) {
	var out strings.Builder
	c, s := tieredCluster(t, &out, nil), &rules.State{Now: time.Now()}
	past, future := metav1.NewTime(s.Now.Add(-time.Hour)), metav1.NewTime(s.Now.Add(time.Hour))
	for name, backup := range map[string]v1alpha1.BackupStatus{
		"current": {RecoveryPoint: past, Schedule: "VolumeClass/a", Deadline: future},
		"late":    {RecoveryPoint: past, Schedule: "VolumeClass/a", Deadline: past},
		"new":     {Schedule: "VolumeClass/a", Deadline: future},
		"omitted": {Message: "no pod uses the volume"},
		"empty":   {},
	} {
		o := volumetest.Ready(name, "n1")
		if o.Status.Backup = backup; name == "empty" {
			o.Status.Phase = v1alpha1.VolumePending
		}
		require.NoError(t, c.Objects.Create(t.Context(), o))
		s.Volumes = append(s.Volumes, o)
	}
	uncovered, err := c.Coverage(t.Context(), false, false)
	require.NoError(t, err)
	require.Positive(t, uncovered)
	require.Regexp(t, `data-late +Overdue +\S+Z +VolumeClass/a +a snapshot was expected by`, out.String())
	require.Regexp(t, `data-new +None +- +VolumeClass/a +the first snapshot is expected by`, out.String())
	require.Regexp(t, `data-omitted +None +- +- +no pod uses`, out.String())
	require.NotRegexp(t, "data-current|data-empty", out.String())

	schedule := &v1alpha1.SnapshotSchedule{Namespace: "shop", Name: "db"}
	schedule.Status.Message = "pod db-1 is not running"
	require.NoError(t, c.Objects.Create(t.Context(), schedule))
	findings := examineCoverage(t.Context(), c.Objects, s)
	require.Len(t, findings, 3)
	for _, want := range []string{"schedule shop/db pod db-1 is not running", "shop/data-late has had no snapshot since",
		"shop/data-omitted has no snapshot: no pod uses"} {
		require.Contains(t, fmt.Sprint(findings), want)
	}
}

func TestLostPacksAreShownWithTheSnapshots(t *testing.T) {
	scrubs := ScrubResults{"lost": {Lost: 1}, "repaired": {Damaged: 1, NewestDamaged: 4}}
	rows := []diagnosis.Coverage{{ID: "lost", State: diagnosis.CoverageCurrent}, {ID: "repaired", State: diagnosis.CoverageCurrent}}
	markCorrupt(rows, scrubs)
	require.Equal(t, []string{diagnosis.CoverageCorrupt, diagnosis.CoverageCurrent}, []string{rows[0].State, rows[1].State})
	require.NotEmpty(t, scrubs.Warning(v1alpha1.SnapshotVolume{ID: "lost", Number: 9}))
	require.NotEmpty(t, scrubs.Warning(v1alpha1.SnapshotVolume{ID: "repaired", Number: 4}))
	require.Empty(t, scrubs.Warning(v1alpha1.SnapshotVolume{ID: "repaired", Number: 5}))
	require.Empty(t, scrubs.Warning(v1alpha1.SnapshotVolume{ID: "intact", Number: 1}))
}
