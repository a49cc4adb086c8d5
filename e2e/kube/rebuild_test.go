//go:build kube

package kube

import (
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestRebuildRate scales a volume to three replicas at a low rebuild rate, and checks the progress
// that the status shows. Raising the rate must speed up the rebuilds that are already running.
func TestRebuildRate(t *testing.T) {
	parallel(t)
	// At the low rate, a rebuild takes longer than the test waits for it.
	const contentMiB, lowMiB = 400, 1
	s := newLocalSpace(t)
	s.apply(oneReplica(database(1)))
	p := s.ready("db-0")
	s.kubectl("exec", "db-0", "-c", "writer", "--", "tools", "fill", "/data", strconv.Itoa(contentMiB), "0")
	for _, invalid := range []string{`"0"`, `"0Mi"`, `"-5Mi"`, `"50"`, `"fast"`} {
		require.ErrorContains(t, s.setSpec("data-db-0", `{"rebuildRate":`+invalid+`}`), "rebuildRate: allowed is", invalid)
	}
	require.ErrorContains(t, s.setSpec("data-db-0", `{"rebuildRate":0}`), "rebuildRate")
	require.NoError(t, s.setSpec("data-db-0", `{"rebuildRate":"`+strconv.Itoa(lowMiB)+`Mi","replicas":3}`))

	column := regexp.MustCompile(`Syncing learner \((\d+) MiB at (\d+) MiB/s, (\w+) left\)`)
	var table string
	var first, remaining, rate int
	var left time.Duration
	s.until("the status to show 10 MiB of progress", func() bool {
		table = s.mustRemora("status", "data-db-0")
		m := column.FindStringSubmatch(table)
		if m == nil {
			require.NotContains(t, table, "3/3", "the rebuild ignored its rate limit")
			return false
		}
		remaining, _ = strconv.Atoi(m[1])
		rate, _ = strconv.Atoi(m[2])
		left, _ = time.ParseDuration(m[3])
		first = max(first, remaining)
		return remaining <= first-10
	})
	t.Log(table)
	require.Greater(t, remaining, contentMiB/2)
	// The rate includes the writer's new records, and is averaged over only a few batches.
	require.LessOrEqual(t, rate, 3*lowMiB)
	require.Greater(t, left, time.Duration(remaining/(3*lowMiB))*time.Second)

	require.NoError(t, s.setSpec("data-db-0", `{"rebuildRate":"1Gi"}`))
	t.Logf("FIGURE 3/3 %v after raising the rate; longest call %s", s.requireSameReplicas("data-db-0"), s.waitForWrites(p))
	require.NotContains(t, s.mustRemora("status", "data-db-0"), "MiB/s")
}
