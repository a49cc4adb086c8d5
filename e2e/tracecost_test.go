//go:build traces

package e2e

import (
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var costRounds = flag.Int("cost-rounds", 30, "minimum number of rounds per workload in TestTracesCost")

const (
	maxCostTime  = 4 * time.Minute // per workload
	minCostRatio = 0.95
)

// TestTracesCost measures the throughput of a three-replica volume under each trace rule. Spans are
// exported over HTTP to a receiver that discards them.
//
// A machine's speed can vary by far more than the cost of tracing. Each rule is therefore compared
// with "off" within a round, and rounds are added until the comparison is conclusive.
func TestTracesCost(t *testing.T) {
	needRoot(t)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	t.Cleanup(receiver.Close)
	for _, kind := range []string{"write", "read", "create", "pgbench"} {
		t.Run(kind, func(t *testing.T) {
			i := start(t, filepath.Join(tempDir(t), "dev"), replicated(1), "--otlp-endpoint="+receiver.URL)
			i.inSync("db-0")
			measure, rules, rates := i.workload(kind), []string{"off", "auto", "every"}, map[string][]float64{}
			measure()
			var auto, every ratio
			end := time.Now().Add(maxCostTime)
			for round := 0; round < *costRounds || time.Now().Before(end) && !(auto.conclusive() && every.conclusive()); round++ {
				for _, n := range rand.Perm(len(rules)) {
					pollUntilContains(t, ": "+rules[n], i.commandFunc("trace rule data-db-0 "+rules[n]))
					rates[rules[n]] = append(rates[rules[n]], measure())
				}
				auto, every = ratioOf(rates["auto"], rates["off"]), ratioOf(rates["every"], rates["off"])
			}
			off := rates["off"]
			t.Logf("%d rounds: off %.0f/s (%.0f to %.0f), auto %.3f, every %.3f",
				len(off), median(off), slices.Min(off), slices.Max(off), auto, every)
			require.Zero(t, metrics(t, i.socket())["remora_trace_spans_dropped_total"])
			require.GreaterOrEqual(t, min(auto.median, every.median), minCostRatio)
		})
	}
}

// ratio is the median of paired ratios, between the bounds of its 95% confidence interval.
type ratio struct{ low, median, high float64 }

func ratioOf(rates, baseline []float64) ratio {
	ratios := make([]float64, len(rates))
	for i := range rates {
		ratios[i] = rates[i] / baseline[i]
	}
	slices.Sort(ratios)
	// The rank of the true median has a standard deviation of half the square root of n.
	n := len(ratios)
	low := max(n/2-int(math.Ceil(math.Sqrt(float64(n)))), 0)
	return ratio{ratios[low], ratios[n/2], ratios[n-1-low]}
}

func (r ratio) conclusive() bool { return r.low >= minCostRatio || r.high < minCostRatio }

// workload sets up the given kind of workload and returns a function that measures its operations
// per second.
func (i *instance) workload(kind string) func() float64 {
	if kind != "pgbench" {
		i.onVolume("head -c 32M /dev/urandom >file; sync file")
		return func() float64 { return i.load(kind, "file", 150*time.Millisecond, 0).result().rate }
	}
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--auth=trust", "--username=postgres").run(2 * time.Minute)
	pg.start()
	i.t.Cleanup(pg.stop)
	pg.program("pgbench", "-i", "-q", "-s", "4").run(3 * time.Minute)
	return func() (rate float64) {
		_, tps, _ := strings.Cut(pg.program("pgbench", "-n", "-c", "4", "-t", "100").run(time.Minute), "tps = ")
		_, err := fmt.Sscan(tps, &rate)
		require.NoError(i.t, err)
		return rate
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func (i *instance) socket() string { return filepath.Join(i.dir, "run", "db-0", "sidecar.sock") }

func (i *instance) onVolume(script string) string {
	return i.program("", nil, "sh", "-ec", "cd "+i.mount("db-0")+"; "+script).run(time.Minute)
}

// load is a running makeLoad worker.
type load struct {
	*child
	lasts time.Duration
}

func (i *instance) load(kind, file string, lasts, pause time.Duration) load {
	file = filepath.Join(i.mount("db-0"), file)
	return load{i.worker("", "load", kind, file, lasts.String(), pause.String()).start(), lasts}
}

func (l load) result() (r struct{ rate, p50, p99 float64 }) {
	_, err := fmt.Sscan(l.ok(l.lasts+time.Minute), &r.rate, &r.p50, &r.p99)
	require.NoError(l.t, err)
	return r
}
