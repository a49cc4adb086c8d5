package admin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/report"
)

func TestStatusAndDoctorShowADownload(t *testing.T) {
	for problem, want := range map[report.DownloadProblem]struct {
		level  doctor.Level
		cause  string
		blocks bool
	}{
		"":                           {doctor.Fine, "", false},
		report.DownloadBucketSlow:    {doctor.Warns, "the bucket is slow", false},
		report.DownloadBucketFailing: {doctor.Warns, "the bucket is unreachable", true},
		report.DownloadSourceLost:    {doctor.Warns, "missing or corrupt", true},
		report.DownloadDiskFull:      {doctor.Warns, "disk is full", true},
	} {
		s := diagnosistest.Healthy()
		replicas := s.Nodes["n2"].Report.Replicas
		for key, r := range replicas {
			r.Missing = 1500 << 20
			r.Download = &report.Download{Total: 2 << 30, Remaining: 1500 << 20, Rate: 5 << 20, ETASeconds: 300,
				FromBucket: true, Problem: problem}
			replicas[key] = r
		}
		const progress = "downloading its source snapshot: 548 of 2048 MiB at 5.0 MiB/s, 5m0s left"

		findings := diagnosis.Downloads(s)
		require.Len(t, findings, 1)
		require.Equal(t, want.level, findings[0].Level)
		require.Contains(t, findings[0].Text, "node n2 is "+progress)
		require.Contains(t, findings[0].Text, want.cause)

		var table strings.Builder
		v := StatusOf(s.Volumes[0], s)
		require.NoError(t, (&Cluster{Out: &table}).printStatus([]VolumeStatus{v}))
		require.Equal(t, want.blocks, len(v.Problems) > 0)
		for _, text := range []string{"3/3", "MiB to download", progress, want.cause} {
			require.Contains(t, table.String(), text)
		}
	}
}

func TestADownloadWithoutAQuorumIsPaused(t *testing.T) {
	s := diagnosistest.Healthy()
	o := s.Volumes[0]
	o.Status.Copies = "0/3"
	diagnosistest.Reports(status.Syncing)(s, "n1")
	diagnosistest.Down(s, "n2")
	diagnosistest.Down(s, "n3")
	for key, r := range s.Nodes["n1"].Report.Replicas {
		r.Download = &report.Download{Total: 1 << 30, Remaining: 1 << 30}
		s.Nodes["n1"].Report.Replicas[key] = r
	}
	findings := diagnosis.Downloads(s)
	require.Equal(t, doctor.Warns, findings[0].Level)
	require.Contains(t, findings[0].Text, "paused")
	require.Contains(t, lossWarning(s, o, o.Status.Members[0]), "still in the bucket")
}
