package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

const mountinfo = `22 1 253:0 / / rw,relatime - ext4 /dev/vda rw
40 22 0:51 / /srv/with\040blank rw - xfs /dev/vdb rw
77 22 0:52 / /var/tmp/b/remora/pods/bench-0/data rw,nosuid shared:9 - fuse.remora remora rw,user_id=0
78 22 0:53 / /var/tmp/other/remora/pods/bench-0/data rw - fuse.remora remora rw
79 22 0:54 / /var/tmp/b/remora/tmp rw - tmpfs tmpfs rw
`

func TestMountsBelowOneDirectory(t *testing.T) {
	require.Equal(t, []fuseMount{{52, "/var/tmp/b/remora/pods/bench-0/data"}}, parseMounts(mountinfo, "/var/tmp/b/remora"))
	require.Empty(t, parseMounts(mountinfo, "/var/tmp/b/rem"))
}

func TestDiskOf(t *testing.T) {
	for dir, want := range map[string][2]string{
		"/var/tmp/x":         {"ext4", "/dev/vda"},
		"/srv/with blank/x":  {"xfs", "/dev/vdb"},
		"/srv/with blanks/x": {"ext4", "/dev/vda"},
	} {
		fileSystem, device := diskOf(mountinfo, dir)
		require.Equal(t, want, [2]string{fileSystem, device}, dir)
	}
}

func TestReportRows(t *testing.T) {
	r := Report{Started: time.Now(), Rounds: 3, Sides: [2]string{"plain", "remora"}, Samples: map[string][]sample{}}
	r.workloads = []workload{{name: "w", rows: []row{
		{metric: "iops", title: "writes", unit: "IOPS"},
		{metric: "cpu_us", title: "CPU", unit: "us", volumeOnly: true, limit: 50},
		{metric: "none", title: "never measured"},
	}}}
	for i, v := range []float64{100, 300, 200} {
		r.add("w", "plain", sample{"iops": v})
		r.add("w", "remora", sample{"iops": v / float64(i+1), "cpu_us": 40}) // ratios 1, 1/2, 1/3
	}
	r.finish()
	require.Len(t, r.Rows, 2)
	require.InDelta(t, 100.0/200.0, *r.Rows[0].Ratio, 1e-9)
	require.InDelta(t, 1.0/3, *r.Rows[0].Low, 1e-9)
	require.InDelta(t, 1.0, *r.Rows[0].High, 1e-9)
	require.Nil(t, r.Rows[1].Medians[0])
	require.Nil(t, r.Rows[1].Ratio)

	var out bytes.Buffer
	require.NoError(t, r.table(&out))
	require.Contains(t, out.String(), "0.50")
	require.NoError(t, r.missed())
	require.Regexp(t, `<= 50 *\| yes `, out.String())
}

// TestAnotherBuild checks that, against another build of the binary, every row with a ratio has the
// same goal: to match that build.
func TestAnotherBuild(t *testing.T) {
	cfg, err := parse([]string{"-against", "binary:/opt/remora"})
	require.NoError(t, err)
	require.Equal(t, "/opt/remora", cfg.other())
	_, err = parse([]string{"-against", "binary:"})
	require.ErrorContains(t, err, "binary:PATH")
	r := Report{Rounds: 1, Sides: [2]string{"other", "remora"}, Samples: map[string][]sample{}, minRatio: 0.97}
	r.workloads = []workload{{name: "w", rows: []row{
		{metric: "iops"}, {metric: "cpu_us", volumeOnly: true, limit: 50},
	}}}
	r.add("w", "other", sample{"iops": 100, "cpu_us": 60})
	r.add("w", "remora", sample{"iops": 96, "cpu_us": 60})
	r.finish()
	goal, met := r.Rows[0].verdict()
	require.Equal(t, [2]string{">= 0.97", "no"}, [2]string{goal, met})
	goal, _ = r.Rows[1].verdict()
	require.Empty(t, goal, "CPU time is not compared")
	require.EqualError(t, r.missed(), "w iops: missed the goal >= 0.97")
}

func TestWorkloadNamesAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range names() {
		require.False(t, seen[name], name)
		seen[name] = true
	}
	_, err := parse([]string{"-only", "w1,nothing"})
	require.ErrorContains(t, err, `"nothing": unknown workload`)
}

func TestRequestsPerOperation(t *testing.T) {
	metrics := `# TYPE remora_fuse_request_duration_seconds histogram
remora_fuse_request_duration_seconds_bucket{op="write",volume="a",le="1e-06"} 7
remora_fuse_request_duration_seconds_count{op="write",volume="a"} %d
remora_fuse_request_duration_seconds_count{op="fsync",volume="a"} 10
remora_fuse_request_duration_seconds_count{op="write",volume="b"} 1e+06
`
	before, after := requests{}, requests{}
	require.NoError(t, before.add(fmt.Sprintf(metrics, 100)))
	require.NoError(t, after.add(fmt.Sprintf(metrics, 130)))
	require.Equal(t, requests{"write": 1000100, "fsync": 10}, before)
	row := after.row(before, "three writes", 10)
	require.Equal(t, RequestRow{Operation: "three writes", Requests: 3, ByOp: map[string]float64{"write": 3}}, row)
	require.Equal(t, "write 3.00", row.breakdown())
	require.Equal(t, "lookup 2.00, create 1.00, write 1.00",
		RequestRow{ByOp: map[string]float64{"write": 1, "create": 1, "lookup": 2, "forget": 0.001}}.breakdown())

	require.Error(t, requests{}.add(requestCount+`volume="a"} 3`))
	require.Error(t, requests{}.add(requestCount+`op="write",volume="a"} many`))
}

// TestOperations checks that each operation works on the files that the earlier operations leave
// behind, and removes what later operations do not expect.
func TestOperations(t *testing.T) {
	longtest.Skip(t)
	dir, titles := t.TempDir(), map[string]bool{}
	for i, op := range operations() {
		require.False(t, titles[op.title], op.title)
		titles[op.title] = true
		require.NoError(t, doOperation(operationArgs{Index: i, Dir: dir}))
	}
	left, err := readNames(dir)
	require.NoError(t, err)
	require.Equal(t, []string{"log"}, left)
}

func TestReadDirs(t *testing.T) {
	args := emptyFilesArgs{Dir: t.TempDir(), Dirs: 3, Each: 5}
	_, err := createEmptyFiles(args)
	require.NoError(t, err)
	for _, dir := range args.dirs() {
		n, err := listDir(dir, true)
		require.NoError(t, err)
		require.Equal(t, 5, n)
	}
	got, err := runList(listArgs{Dirs: args.dirs()})
	require.NoError(t, err)
	require.Positive(t, got["names"])
}

func TestSmallFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "small")
	args := smallFilesArgs{Dir: dir, Files: 20, Dirs: 2, Size: 100, Fsync: true}
	got, err := runSmallFiles(args)
	require.NoError(t, err)
	require.Positive(t, got["create"])
	require.DirExists(t, dir)
	args.Rest = true
	got, err = runSmallFiles(args)
	require.NoError(t, err)
	for _, op := range []string{"stat_first", "stat", "rename", "unlink"} {
		require.Positive(t, got[op], op)
	}
	require.NoDirExists(t, dir)
}

func TestEnsureFileLeavesNoHoles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	require.NoError(t, ensureFile(fileArgs{File: file, Size: 2*mib + 5}))
	first, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Len(t, first, 2*mib+5)
	require.NotContains(t, string(first), string(make([]byte, 64)))
}

func TestCommandTimeoutAndCancellation(t *testing.T) {
	b := &bench{logf: func(string, ...any) {}}
	start := time.Now()
	_, err := b.run(t.Context(), 50*time.Millisecond, exec.Command("sh", "-c", "sleep 600 & sleep 600"))
	require.ErrorContains(t, err, "timed out after 50ms")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = b.run(ctx, time.Minute, exec.Command("sleep", "600"))
	require.ErrorIs(t, err, context.Canceled)
	require.Less(t, time.Since(start), 5*time.Minute)

	_, err = b.run(t.Context(), time.Minute, exec.Command("sh", "-c", "echo why >&2; exit 3"))
	require.ErrorContains(t, err, "why")
}

// TestSupervisorExitsEarly checks that, if `remora dev` exits before the volume is ready, the error
// includes its output and no files are left behind.
func TestSupervisorExitsEarly(t *testing.T) {
	dir := t.TempDir()
	fake := filepath.Join(dir, "remora")
	require.NoError(t, os.WriteFile(fake, []byte("#!/bin/sh\necho no such class >&2\nexit 1\n"), 0o755))
	cfg := Config{Remora: fake, Volume: "v.yaml", Dir: dir, Rounds: 1, Timed: time.Second, Out: io.Discard, Log: io.Discard}
	require.ErrorContains(t, Run(t.Context(), cfg), "no such class")
	left, err := filepath.Glob(filepath.Join(dir, "remora-bench-*"))
	require.NoError(t, err)
	require.Empty(t, left)
}
