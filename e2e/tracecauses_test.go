//go:build traces

package e2e

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
)

var (
	causeRounds = flag.Int("cause-rounds", 20, "number of times that TestTracesTellCausesApart injects each fault")
	causeSeed   = flag.Uint64("cause-seed", 0, "random seed for the order of the faults; 0 picks one at random")
)

// tiered starts a three-replica volume with a small file "hot" and a file "cold" that is mostly
// evicted to the bucket. The result toBucket controls the bucket's latency.
func tiered(t *testing.T, args ...string) (i *instance, toBucket *delayedLink) {
	needRoot(t)
	objects, toBucket := faulty.New(), &delayedLink{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Duration(toBucket.delay.Load())) // injected latency
		objects.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	i = start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "256Mi")+`---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: default}
spec: {replicas: 3, evictAbove: 16Mi}
`, append(args, "--bucket="+server.URL+"/volumes")...)
	i.inSync("db-0")
	i.onVolume("head -c 48M /dev/urandom >cold; head -c 64K /dev/urandom | tee hot0 hot1 hot2 >hot; sync hot")
	i.waitForEviction()
	return i, toBucket
}

// waitForEviction waits until most of the file "cold" exists only in the bucket.
func (i *instance) waitForEviction() {
	require.Eventually(i.t, func() bool {
		return sumsBy(metricsText(i.t, i.socket()), "remora_bucket_content_bytes", "state")["evicted"] > 28<<20
	}, 5*time.Minute, 200*time.Millisecond)
}

// fault is an injectable cause of slow I/O, together with the load that reveals it.
type fault struct {
	cause      string
	peers      int // maximum number of affected peers
	load, file string
	inject     func(node string) (undo func())
}

// TestTracesTellCausesApart injects seven causes of slow I/O in random order. Spans, metrics and
// `remora top` must each name exactly the cause and the affected peers. This includes faults on a
// single peer, which applications do not notice.
func TestTracesTellCausesApart(t *testing.T) {
	i, toBucket := tiered(t)
	links := map[string]*delayedLink{"node-1": i.proxyTo("node-1"), "node-2": i.proxyTo("node-2")}
	i.killSidecar("db-0") // the new sidecar connects through the proxies
	pids := map[string]int{}
	for _, p := range i.status().Pods {
		pids[p.Node] = *p.PID
	}
	faults := []fault{
		{"disk", 0, "write", "hot", func(node string) func() { return i.slowDisk(pids[node]) }},
		{"peer_disk", 2, "write", "hot", func(node string) func() { return i.slowDisk(pids[node]) }},
		{"peer", 2, "write", "hot", func(node string) func() { return links[node].slow() }},
		{"peer_silent", 1, "write", "hot", func(node string) func() { return i.freeze(pids[node]) }},
		{"bucket", 0, "read", "cold", func(string) func() { i.waitForEviction(); return toBucket.slow() }},
		{"full", 0, "append", "filler", func(string) func() { return i.fillUp() }},
		{"cpu", 0, "write", "hot", func(node string) func() { return i.busyCPU(pids[node]) }},
	}
	seed := cmp.Or(*causeSeed, rand.Uint64())
	t.Log("-cause-seed", seed)
	random, right := rand.New(rand.NewPCG(seed, 0)), map[string]int{}
	for range *causeRounds {
		for _, n := range random.Perm(len(faults)) {
			f, nodes, want := faults[n], []string{"node-0"}, faults[n].cause
			if f.peers > 0 {
				nodes = [][]string{peerNodes[:1], peerNodes[1:], peerNodes, peerNodes}[random.IntN(2*f.peers)]
				want += " " + strings.Join(nodes, " ")
			}
			diagnoses, top := i.diagnose(f, nodes)
			for source, got := range diagnoses {
				if assert.True(t, got == want, "%s diagnosed %q, want %q\n%s", source, got, want, top) {
					right[source]++
				}
			}
		}
	}
	t.Logf("correct diagnoses out of %d: %v", *causeRounds*len(faults), right)
}

func (i *instance) fillUp() (undo func()) {
	i.onVolume(`fallocate -l $(($(stat -f -c '%f * %S' .))) filler`)
	return func() { i.onVolume("rm filler") }
}

// diagnose injects a fault on the given nodes. It returns the diagnosis derived from each source
// (traces, metrics and top), and the raw output of top.
func (i *instance) diagnose(f fault, nodes []string) (diagnoses map[string]string, top string) {
	t, file := i.t, filepath.Join(i.dir, "traces", "db-0.jsonl")
	i.waitUntilHealthy()
	require.NoError(t, os.Truncate(file, 0))
	for _, node := range nodes {
		defer f.inject(node)()
	}
	const pause = 20 * time.Millisecond
	// Keep requests in flight, because a stall between two requests appears in no span.
	if f.cause == "cpu" {
		for n := range 3 {
			defer i.load(f.load, fmt.Sprint(f.file, n), time.Minute, 0).kill()
		}
	}
	warmUp := 2 * faultDelay
	if f.cause == "peer_silent" { // until then, flow control waits for the peer, which is a second cause
		warmUp = 2 * time.Second
	}
	i.load(f.load, f.file, warmUp, pause).result()
	defer i.load(f.load, f.file, time.Minute, pause).kill()
	from, before := time.Now(), metricsText(t, i.socket())
	top = i.runOnceJSON("top", "--interval", "1200ms")
	after, to := metricsText(t, i.socket()), time.Now()
	var spans []span
	require.Eventually(t, func() bool {
		spans = readSpans(t, file)
		return slices.ContainsFunc(spans, func(s span) bool { return s.nanoseconds(t, "end") > to.UnixNano() })
	}, time.Minute, 300*time.Millisecond)
	return map[string]string{
		"traces":  fromTraces(t, spans, from, to).diagnosis(to.Sub(from).Seconds()),
		"metrics": fromMetrics(before, after).diagnosis(to.Sub(from).Seconds()),
		"top":     fromTop(t, top),
	}, top
}

// waitUntilHealthy waits until writes succeed, both peers respond, and the metrics show nothing
// slow.
func (i *instance) waitUntilHealthy() {
	require.Eventually(i.t, func() bool {
		before := metricsText(i.t, i.socket())
		i.load("write", "hot", 100*time.Millisecond, 10*time.Millisecond).result()
		e := fromMetrics(before, metricsText(i.t, i.socket()))
		return len(e.responses) == 2 && e.diagnosis(0.2) == ""
	}, time.Minute, time.Millisecond)
}
