package dev

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/status"
)

func TestTableNamesOutageAndGap(t *testing.T) {
	at := time.Date(2026, 3, 1, 14, 5, 0, 0, time.Local)
	v := status.Volume{Name: "data", Volume: "data-db-0", BucketOutage: &status.Outage{Since: at, Error: "403"},
		Log: &status.Log{Until: at, Gap: "too much"}}
	var b strings.Builder
	require.NoError(t, WriteTable(&b, status.Report{Pods: []status.Pod{{Name: "db-0", Volumes: []status.Volume{v}}}}))
	require.Contains(t, b.String(), `

data-db-0: requests to the bucket have been failing since 2026-03-01 14:05:00: 403
data-db-0: the log is shipped up to 2026-03-01 14:05:00
data-db-0: the shipped log has a GAP: too much
`)
}

func TestNotesShowTiering(t *testing.T) {
	v := &status.Volume{Tiering: &status.Tiering{LocalBytes: 3 << 19, ColdBytes: 5 << 30, WindowSeconds: 300}}
	require.Equal(t, []string{"1.5 MiB local, 5.0 GiB cold; no reads in the last 5 minutes"}, bucketNotes(v))
	v.Tiering.HitRate, v.Tiering.Reads = new(0.0), 7
	require.Equal(t, []string{"1.5 MiB local, 5.0 GiB cold; hit rate 0% of 7 reads in the last 5 minutes"}, bucketNotes(v))
}

func TestNotesNameWhyASnapshotWaits(t *testing.T) {
	require.Equal(t, []string{"a snapshot is waiting, because its upload fails: no catalogue"},
		bucketNotes(&status.Volume{SnapshotError: "no catalogue"}))
}
