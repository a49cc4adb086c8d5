//go:build kube && bench

package kube

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var rawRuntime = flag.Duration("raw-runtime", 3*time.Second, "duration of each timed fio run in TestRawSpeed")

// TestRawSpeed runs the fio rows of make bench on a raw device and on a file in block mode, in alternating rounds.
// Both pods run on one node, with three replicas. It only reports, because dev mode has no raw devices.
func TestRawSpeed(t *testing.T) {
	const synced, queued = "--time_based --rw=randwrite --bs=4k --fsync=1 ", "--direct=1 --ioengine=libaio --iodepth=16"
	const reads = "--time_based --rw=randread --bs=4k --size=512m "
	s := newLocalSpace(t)
	fio, class := s.loadFio(), s.storageClass("block", "parameters: {mode: block}")
	sides, files := []string{"block", "raw"}, map[string]string{"block": "/data/file", "raw": "/data"}
	run := func(side, options string) (iops float64) {
		out := s.inPod(side, fmt.Sprintf("fio --name=job --filename=%s --size=256m --group_reporting --output-format=json %s", files[side], options))
		var report struct{ Jobs [1]fioJob }
		require.NoError(t, json.Unmarshal([]byte(out[max(strings.Index(out, "{"), 0):]), &report), out)
		iops = report.Jobs[0].Read.IOPS + report.Jobs[0].Write.IOPS
		require.Positive(t, iops)
		return iops
	}
	const sequential = "--rw=write --bs=1m --size=512m --end_fsync=1"
	for _, side := range sides {
		manifest := claim(side, class, "1Gi") + "\n---\n" + barePod(side, "", usesClaim(side)+selectNode("n1"), fio)
		s.apply(either(side == "raw", raw(manifest), manifest))
		s.ready(side)
		s.inSync(s.bound(side), 3)
		run(side, sequential)
	}
	for _, row := range [][2]string{
		{"w1", synced}, {"w2", synced + "--numjobs=4 --size=64m --offset_increment=64m"}, {"w2s", synced + "--numjobs=16"},
		{"w2q", "--time_based --rw=randwrite --bs=4k " + queued}, {"amp", "--time_based --rw=randwrite --bs=8k --fdatasync=1"},
		{"w4", sequential}, {"w3", reads}, {"w3d", reads + "--direct=1"}, {"w3q", reads + queued}, {"w5", "--rw=read --bs=1m --size=512m"},
	} {
		t.Run(row[0], func(t *testing.T) {
			rates := map[string][]float64{}
			for range *rounds {
				slices.Reverse(sides)
				for _, side := range sides {
					s.inPod(side, "sync "+files[side])
					s.inNode("n1", "echo 1 >/proc/sys/vm/drop_caches")
					began := time.Now()
					rate := run(side, strings.Replace(row[1], "--time_based", fmt.Sprintf("--time_based --runtime=%dms", rawRuntime.Milliseconds()), 1))
					if row[1] == sequential { // fio's rate omits the final fsync
						rate = 512 / time.Since(began).Seconds()
					}
					rates[side] = append(rates[side], rate)
				}
			}
			median := func(side string) float64 { slices.Sort(rates[side]); return rates[side][*rounds/2] }
			t.Logf("FIGURE %s: block %.0f, raw %.0f, ratio %.2f; all rounds: %.0f, %.0f", row[0], median("block"), median("raw"),
				median("raw")/median("block"), rates["block"], rates["raw"])
		})
	}
}
