//go:build traces

package e2e

import (
	"bytes"
	"flag"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var outageTime = flag.Duration("outage", 10*time.Minute,
	"duration of the outage in TestTracesOutage; the span queue needs 6 minutes to show its memory limit")

// collector is an OTLP receiver that misbehaves in one way until repaired is set.
type collector struct {
	*instance
	how              string
	server           *httptest.Server
	repaired, newest atomic.Bool
	p50, p99, mib    []float64 // one sample per tenth of the outage
}

func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if bytes.Contains(body, []byte("fuse.symlink")) {
		c.newest.Store(true)
	}
	switch {
	case c.repaired.Load():
	case c.how == "hanging":
		<-r.Context().Done()
	case c.how == "slow":
		time.Sleep(9 * time.Second) // injected latency
	case c.how == "refusing":
		w.WriteHeader(http.StatusUnauthorized)
	case c.how == "garbage":
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = conn.Write([]byte("\x07\xfenothing of any protocol\r\n\r\n"))
			conn.Close()
		}
	}
}

// TestTracesOutage checks that a failing trace collector increases neither latency nor memory use.
// Six volumes get the same steady load concurrently, and one of them has a healthy collector as the
// baseline.
func TestTracesOutage(t *testing.T) {
	needRoot(t)
	var all []*collector
	for _, how := range []string{"healthy", "dead", "hanging", "slow", "refusing", "garbage"} {
		c := &collector{how: how}
		if c.server = httptest.NewServer(c); how == "dead" {
			c.server.Close()
		}
		t.Cleanup(c.server.Close)
		c.instance = start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "1Gi"), "--otlp-endpoint="+c.server.URL)
		c.onVolume("head -c 1M /dev/urandom >file")
		all = append(all, c)
	}
	for range 10 {
		var loads []load
		for _, c := range all {
			loads = append(loads, c.load("write", "file", *outageTime/10, 15*time.Millisecond))
		}
		for n, c := range all {
			r, resident := loads[n].result(), metrics(t, c.socket())["process_resident_memory_bytes"]
			c.p50, c.p99, c.mib = append(c.p50, r.p50), append(c.p99, r.p99), append(c.mib, resident/(1<<20))
		}
	}
	for _, c := range all {
		c.check(t, all[0])
	}
}

func (c *collector) check(t *testing.T, healthy *collector) {
	c.onVolume("ln -s file newest")
	if c.repaired.Store(true); c.how == "dead" {
		again := &http.Server{Addr: c.server.Listener.Addr().String(), Handler: c}
		go again.ListenAndServe()
		defer again.Close()
	}
	const spans = "remora_trace_spans_"
	var m map[string]float64
	require.Eventually(t, func() bool {
		m = metrics(t, c.socket())
		return c.newest.Load() && m[spans+"created_total"] == m[spans+"exported_total"]+m[spans+"dropped_total"]
	}, 2*time.Minute, time.Second, "%s: the newest span was not exported, or the span counts do not add up", c.how)
	warnings := regexp.MustCompile(`WARN.*span export.*`).FindAllString(c.out.String(), -1)
	t.Logf("%s: p50 %.0f us, p99 %.0f us, MiB %.0f, %.0f of %.0f spans dropped, log %s", c.how, median(c.p50),
		median(c.p99), c.mib, m[spans+"dropped_total"], m[spans+"created_total"], warnings)
	if c == healthy {
		assert.Empty(t, warnings)
		return
	}
	assert.Positive(t, m[spans+"dropped_total"], c.how)
	assert.Less(t, median(c.p50), 1.2*median(healthy.p50), c.how)
	assert.Less(t, c.mib[9]-c.mib[5], max(healthy.mib[9]-healthy.mib[5], 0)+8, "%s: memory grows", c.how)
	if assert.Len(t, warnings, 1, c.how) {
		assert.Contains(t, warnings[0], "fix=")
	}
}
