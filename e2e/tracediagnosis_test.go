//go:build traces

package e2e

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var peerNodes = []string{"node-1", "node-2"}

// evidence holds what one source (traces or metrics) reports about a time window. All durations are
// in seconds.
type evidence struct {
	noSpace bool
	waited  map[string]float64 // wait time by cause
	// These maps hold the response count, replication time and sync time of each peer, by node.
	responses, replicate, sync map[string]float64
}

func newEvidence() evidence {
	type sums = map[string]float64
	return evidence{waited: sums{}, responses: sums{}, replicate: sums{}, sync: sums{}}
}

// diagnosis returns the causes of slowness in a window of the given length, followed by the nodes
// of the affected peers.
func (e evidence) diagnosis(seconds float64) string {
	if e.noSpace {
		return "full"
	}
	var d verdict
	for cause, waited := range e.waited {
		if waited > seconds/3 {
			d.add(cause, "")
		}
	}
	for _, node := range peerNodes {
		switch slow := 0.075 * e.responses[node]; {
		// A CPU-starved owner cannot measure its peers reliably, so do not blame them.
		case e.waited["cpu"] > seconds/3:
		case e.responses[node] == 0 && len(e.responses) > 0:
			d.add("peer_silent", node)
		case e.sync[node] > slow:
			d.add("peer_disk", node)
		case e.replicate[node] > slow:
			d.add("peer", node)
		}
	}
	return d.String()
}

// verdict lists every cause and node that a source blames. Any extra entry makes the verdict wrong.
type verdict struct{ causes, nodes []string }

func (v *verdict) add(cause, node string) {
	if v.causes = append(v.causes, cause); node != "" {
		v.nodes = append(v.nodes, node)
	}
}

func (v verdict) String() string {
	return strings.Join(append(slices.Compact(v.causes), v.nodes...), " ")
}

func fromTraces(t *testing.T, spans []span, from, to time.Time) evidence {
	e, nodeOf := newEvidence(), map[string]string{}
	for _, s := range spans {
		end := s.nanoseconds(t, "end")
		took := float64(end-s.nanoseconds(t, "start")) / 1e9
		switch node := s.attribute("k8s.node.name"); {
		case s.Name == "journal" && nodeOf[s.ParentSpanID] != "":
			e.sync[nodeOf[s.ParentSpanID]] += took
		case end < from.UnixNano() || end > to.UnixNano():
		case strings.HasPrefix(s.Name, "fuse."):
			e.waited[s.attribute("remora.waited_for")] += took
			e.noSpace = e.noSpace || s.attribute("error.type") == "ENOSPC"
		// Count only the spans of group commits, which cover the peer's full response time.
		case s.Name == "replicate" && s.attribute("remora.peer.needed") == "":
			nodeOf[s.SpanID] = node
			e.responses[node]++
			e.replicate[node] += took
		}
	}
	return e
}

// sumsBy sums the series of a metric, grouped by the value of a label.
func sumsBy(text, name, label string) map[string]float64 {
	sums, series := map[string]float64{}, regexp.MustCompile(`\n`+name+`\{.*`+label+`="([^"]+)".*\} (\S+)`)
	for _, m := range series.FindAllStringSubmatch(text, -1) {
		value, _ := strconv.ParseFloat(m[2], 64)
		sums[m[1]] += value
	}
	return sums
}

func fromMetrics(before, after string) evidence {
	increase := func(name, label string) map[string]float64 {
		sums := sumsBy(after, name, label)
		for key, old := range sumsBy(before, name, label) {
			if sums[key] -= old; sums[key] == 0 {
				delete(sums, key)
			}
		}
		return sums
	}
	return evidence{
		noSpace:   increase("remora_fuse_request_errors_total", "errno")["ENOSPC"] > 0,
		waited:    increase("remora_fuse_wait_seconds_total", "waited_for"),
		responses: increase("remora_replicate_duration_seconds_count", "node"),
		replicate: increase("remora_replicate_duration_seconds_sum", "node"),
		sync:      increase("remora_replicate_peer_sync_seconds_sum", "node"),
	}
}

// fromTop returns the causes in the JSON output of `remora top`, which makes its own diagnosis.
func fromTop(t *testing.T, output string) string {
	var report struct {
		Volumes []struct {
			Findings []struct{ Cause, Node string }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(output), &report), output)
	var d verdict
	for _, v := range report.Volumes {
		for _, f := range v.Findings {
			d.add(f.Cause, f.Node)
		}
	}
	return d.String()
}
