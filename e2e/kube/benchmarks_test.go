//go:build kube && bench

package kube

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// TestStartTime measures the time from pod creation to readiness, with an annotated volume, a new
// claim and an emptyDir. It starts one pod at a time and interleaves the kinds. It makes no assertion
// about the times.
func TestStartTime(t *testing.T) {
	s := newSpace(t)
	ready := s.watchReady()
	app := shell("app", "data", "touch /data/x && exec sleep 100000")
	claimed := func(name, class string) string {
		return claim(name, class, "8Gi") + "\n---\n" + `{apiVersion: v1, kind: Pod, metadata: {name: ` + name + `},
			spec: {terminationGracePeriodSeconds: 0, ` + podSecurity + `, ` + usesClaim(name) + ` containers: [` + app + `]}}`
	}
	immediate := s.storageClass("immediate", "volumeBindingMode: Immediate")
	times := map[string][]time.Duration{}
	for i := range *pods {
		for kind, manifest := range map[string]string{
			"emptyDir": `{apiVersion: v1, kind: Pod, metadata: {name: e-%[1]d}, spec: {terminationGracePeriodSeconds: 0, ` + podSecurity + `,
				volumes: [{name: data, emptyDir: {}}], containers: [` + app + `]}}`,
			"volume": `{apiVersion: v1, kind: Pod, metadata: {name: v-%[1]d, ` + annotated("data") + `}, spec: {terminationGracePeriodSeconds: 0, ` + podSecurity + `,
				containers: [` + app + `]}}`,
			"claim":     claimed("c-%[1]d", "remora"),
			"immediate": claimed("i-%[1]d", immediate),
		} {
			name := kind[:1] + "-" + strconv.Itoa(i)
			started := time.Now()
			s.apply(fmt.Sprintf(manifest, i))
			times[kind] = append(times[kind], ready(name).Sub(started))
			s.kubectl("delete", "pod", name, "--wait=false")
		}
	}
	report := func(kind string) (p50, p99 time.Duration) {
		d := times[kind]
		slices.Sort(d)
		return d[len(d)/2], d[len(d)*99/100]
	}
	e50, e99 := report("emptyDir")
	v50, v99 := report("volume")
	for _, kind := range []string{"claim", "immediate"} {
		p50, p99 := report(kind)
		t.Logf("FIGURE pod start, %s: p50 %d ms p99 %d ms", kind, p50.Milliseconds(), p99.Milliseconds())
	}
	t.Logf("FIGURE pod start, %d pods each, from kubectl apply to Ready: emptyDir p50 %d ms p99 %d ms; volume p50 %d ms p99 %d ms; added p50 %d ms p99 %d ms",
		*pods, e50.Milliseconds(), e99.Milliseconds(), v50.Milliseconds(), v99.Milliseconds(), (v50 - e50).Milliseconds(), (v99 - e99).Milliseconds())
}

// watchReady watches the namespace's pods. The returned function waits until a pod is ready and
// returns the time at which the watch reported that.
func (s *space) watchReady() func(name string) time.Time {
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, s.k.kubectl, "-n", s.name, "get", "pods", "--watch", "-o", "json")
	cmd.Env = append(os.Environ(), "KUBECONFIG="+s.k.config)
	out, err := cmd.StdoutPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, cmd.Start())
	var mu sync.Mutex
	seen := map[string]time.Time{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		d := json.NewDecoder(bufio.NewReader(out))
		for {
			var p corev1.Pod
			if err := d.Decode(&p); err != nil {
				return
			}
			mu.Lock()
			if _, ok := seen[p.Name]; !ok && condition(&p, corev1.PodReady) {
				seen[p.Name] = time.Now()
			}
			mu.Unlock()
		}
	}()
	s.t.Cleanup(func() { cancel(); <-done; _ = cmd.Wait() })
	return func(name string) (at time.Time) {
		s.t.Helper()
		deadline := time.Now().Add(5 * time.Minute)
		for time.Now().Before(deadline) {
			mu.Lock()
			at, ok := seen[name]
			mu.Unlock()
			if ok {
				return at
			}
			time.Sleep(5 * time.Millisecond)
		}
		require.FailNow(s.t, "waited five minutes for "+name)
		return at
	}
}

// TestAdmission measures admission latency with 50 dry-run pod creations per second, first for
// plain pods and then for annotated pods. It reports the latency seen by the client, by the API
// server's webhook histogram, and by the webhook's own histogram.
func TestAdmission(t *testing.T) {
	s := newSpace(t)
	proxy := s.proxy()
	require.NoError(t, s.admit(proxy, 0))
	require.NoError(t, s.admitPlain(proxy, 0))
	plain50, plain99 := s.admitAtRate("without a volume", func(i int) error { return s.admitPlain(proxy, i) })
	before, beforeOwn := s.histograms(), s.handlers()
	with50, with99 := s.admitAtRate("with a volume", func(i int) error { return s.admit(proxy, i) })
	t.Logf("FIGURE admission, added by the webhook: p50 %.1f ms, p99 %.1f ms", with50-plain50, with99-plain99)
	for name, h := range s.histograms() {
		if text := h.minus(before[name]); text != "" {
			t.Logf("FIGURE admission, %s: %s (API server's histogram, including its own overhead)", name, text)
		}
	}
	for name, h := range s.handlers() {
		if text := h.minus(beforeOwn[name]); text != "" {
			t.Logf("FIGURE admission, %s of both webhooks: %s (remora_admission_duration_seconds, handler time only)", name,
				text)
		}
	}
	for _, line := range s.memory("remora-system", "webhook", "webhook") {
		t.Log("FIGURE webhook:", line)
	}
}

// admitAtRate admits 1,000 pods at 50 per second, and returns the client-side latency quantiles in
// milliseconds.
func (s *space) admitAtRate(what string, create func(i int) error) (p50, p99 float64) {
	var mu sync.Mutex
	var times []time.Duration
	var all sync.WaitGroup
	tick := time.NewTicker(time.Second / 50)
	defer tick.Stop()
	// Limit concurrency, so that a slow machine gets a lower rate instead of a growing backlog.
	slots := make(chan struct{}, 20)
	began := time.Now()
	for i := range 1000 {
		<-tick.C
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			began := time.Now()
			if err := create(i + 1); err != nil {
				s.t.Error(err)
			}
			mu.Lock()
			times = append(times, time.Since(began))
			mu.Unlock()
		})
	}
	all.Wait()
	slices.Sort(times)
	p50, p99 = float64(times[len(times)/2].Microseconds())/1000, float64(times[len(times)*99/100].Microseconds())/1000
	s.t.Logf("FIGURE admission, pods %s, %.1f per second, latency of `kubectl create --dry-run=server`: p50 %.1f ms, p99 %.1f ms", what,
		1000/time.Since(began).Seconds(), p50, p99)
	return p50, p99
}

// histogram is a cumulative histogram. It maps an upper bound in seconds to the number of calls
// that took at most that long.
type histogram map[float64]float64

// histograms returns the API server's latency histograms for calls to Remora's webhooks.
func (s *space) histograms() map[string]histogram {
	all := map[string]histogram{}
	s.addHistograms(all, s.kubectl("get", "--raw", "/metrics"),
		`(?m)^apiserver_admission_webhook_admission_duration_seconds_bucket\{name="([^"]*remora[^"]*)",operation="CREATE",.*type="(\w+)",le="([^"]+)"\} (\S+)$`)
	return all
}

// handlers returns the webhooks' own latency histograms, summed over all servers. They cover only
// the handler and exclude the network.
func (s *space) handlers() map[string]histogram {
	all := map[string]histogram{}
	pods, err := s.k.run(s.t.Context(), "", "-n", "remora-system", "get", "pods", "-l", "app.kubernetes.io/name=remora-webhook", "-o", "jsonpath={.items[*].metadata.name}")
	require.NoError(s.t, err)
	for pod := range strings.FieldsSeq(pods) {
		out := s.kubectl("get", "--raw", "/api/v1/namespaces/remora-system/pods/"+pod+":8080/proxy/metrics")
		s.addHistograms(all, out, `(?m)^remora_admission_duration_seconds_bucket\{outcome="(\w+)",path="([^"]+)",le="([^"]+)"\} (\S+)$`)
	}
	return all
}

// addHistograms parses histograms in the Prometheus text format and adds them to all. The four
// groups of pattern must match two parts of the histogram's name, the le label and the count.
func (s *space) addHistograms(all map[string]histogram, text, pattern string) {
	s.t.Helper()
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		le, err := strconv.ParseFloat(strings.Replace(m[3], "+Inf", "Inf", 1), 64)
		require.NoError(s.t, err)
		n, err := strconv.ParseFloat(m[4], 64)
		require.NoError(s.t, err)
		name := m[1] + " " + m[2]
		if all[name] == nil {
			all[name] = histogram{}
		}
		all[name][le] += n
	}
}

// minus describes the calls since the earlier histogram before: their number, and the percentage
// within each latency bound. It returns "" if there were no calls.
func (h histogram) minus(before histogram) string {
	var bounds []float64
	calls := 0.0
	for le := range h {
		bounds = append(bounds, le)
		calls = max(calls, h[le]-before[le])
	}
	if calls == 0 {
		return ""
	}
	slices.Sort(bounds)
	text := fmt.Sprintf("%.0f calls", calls)
	for _, le := range bounds {
		part := (h[le] - before[le]) / calls
		if text += fmt.Sprintf(", %.1f %% <= %g ms", 100*part, le*1000); part == 1 {
			break
		}
	}
	return text
}

// TestClaimThroughput runs pgbench on a claim and on an annotated volume, in alternating rounds. Both
// pods run on one node, with three replicas.
func TestClaimThroughput(t *testing.T) {
	s := newSpace(t)
	node := " nodeSelector: {kubernetes.io/hostname: " + s.someNode() + "},"
	s.apply(claim("pg", "remora", "8Gi"))
	s.apply(barePod("claim", "", usesClaim("pg")+node, postgresServer()))
	s.apply(barePod("annotated", annotated("data"), node, postgresServer()))
	names := []string{"claim", "annotated"}
	for _, name := range names {
		s.initPostgres(s.ready(name))
	}
	s.inSync(s.bound("pg"), 3)
	s.inSync("data-annotated", 3)
	t.Log("FIGURE transactions per second in each round:", s.comparePgbench(names...))
}
