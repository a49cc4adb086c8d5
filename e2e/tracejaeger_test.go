//go:build traces

package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestTracesInJaeger queries a real Jaeger for the slowest fsync and the slowest read, using the
// API of its search page.
func TestTracesInJaeger(t *testing.T) {
	pages, otlp := freePort(t), freePort(t)
	script, err := filepath.Abs("../hack/scripts/with-jaeger")
	require.NoError(t, err)
	(&instance{t: t}).program("", os.Environ(), script, pages, otlp, "sh", "-c", "echo ready; read end").
		dialog().expectWithin("ready", 10*time.Minute)
	endpoint := "--otlp-endpoint=http://127.0.0.1:" + otlp
	t.Run("files", func(t *testing.T) {
		i, toBucket := tiered(t, endpoint)
		slowFsyncIn(i, pages)
		since := time.Now()
		toBucket.slow()
		i.load("read", "cold", time.Second, 0).result()
		read := pollUntilContains(t, "bucket.get", func() string { return slowestIn(t, pages, "fuse.read", since) })
		t.Log("\n" + read)
		require.Regexp(t, `(?s)waited_for=bucket.*\n  fetch .*\n    bucket.get `, read)
	})
	t.Run("block", func(t *testing.T) {
		i := startBlock(t, "ext4", replicated(1), endpoint)
		i.inSync("db-0")
		i.onVolume("head -c 64K /dev/urandom >hot; sync hot")
		slowFsyncIn(i, pages)
	})
}

// slowFsyncIn slows down the disks of both peers and checks that the fsync trace in Jaeger shows
// the cause.
func slowFsyncIn(i *instance, port string) {
	i.waitUntilHealthy()
	t, since := i.t, time.Now()
	for _, node := range peerNodes {
		defer i.slowDisk(*i.pod("keeper-" + node).PID)()
	}
	i.load("write", "hot", time.Second, 2*faultDelay).result()
	fsync := pollUntilContains(t, "needed=true", func() string { return slowestIn(t, port, "fuse.fsync", since) })
	t.Log("\n" + fsync)
	for _, line := range []string{
		`^fuse.fsync .* waited_for=peer_disk .*pod.name=db-0`, `\n  commit `, `\n    journal `,
		`\n    replicate .*node-1`, `\n    replicate .*node-2`, `needed=true\n.*\n      journal \d{3}`,
	} {
		require.Regexp(t, line, fsync)
	}
	require.Zero(t, metrics(t, i.socket())["remora_trace_spans_dropped_total"])
}

func freePort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

type jaegerTrace struct {
	Spans     []jaegerSpan
	Processes map[string]struct{ Tags []jaegerTag }
}

type jaegerSpan struct {
	SpanID, OperationName, ProcessID string
	StartTime, Duration              int64 // microseconds
	References                       []struct{ RefType, SpanID string }
	Tags                             []jaegerTag
}

type jaegerTag struct {
	Key   string
	Value any
}

// slowestIn returns the slowest trace of an operation as text, with one line per span. The result
// is empty if no trace took at least 100 ms.
func slowestIn(t *testing.T, port, operation string, since time.Time) (text string) {
	query := url.Values{"service": {"remora-sidecar"}, "operation": {operation}, "minDuration": {"100ms"},
		"start": {fmt.Sprint(since.UnixMicro())}}
	var response struct{ Data []jaegerTrace }
	require.NoError(t, json.Unmarshal([]byte(download(t, "http://127.0.0.1:"+port+"/api/traces?"+query.Encode())), &response))
	var longest int64
	for _, trace := range response.Data {
		slices.SortFunc(trace.Spans, func(a, b jaegerSpan) int {
			return cmp.Or(cmp.Compare(a.StartTime, b.StartTime), cmp.Compare(a.Duration, b.Duration))
		})
		for _, s := range trace.Spans {
			if s.OperationName == operation && s.Duration > longest {
				s.Tags = append(s.Tags, trace.Processes[s.ProcessID].Tags...)
				longest, text = s.Duration, trace.tree(s, "")
			}
		}
	}
	return text
}

func (trace jaegerTrace) tree(s jaegerSpan, indent string) string {
	text := fmt.Sprintf("%s%s %.1fms", indent, s.OperationName, float64(s.Duration)/1e3)
	for _, key := range []string{"waited_for", "node.name", "pod.name", "needed", "late"} {
		if n := slices.IndexFunc(s.Tags, func(tag jaegerTag) bool { return strings.HasSuffix(tag.Key, key) }); n >= 0 {
			text += fmt.Sprintf(" %s=%v", key, s.Tags[n].Value)
		}
	}
	text += "\n"
	for _, child := range trace.Spans {
		for _, r := range child.References {
			if r.RefType == "CHILD_OF" && r.SpanID == s.SpanID {
				text += trace.tree(child, indent+"  ")
			}
		}
	}
	return text
}
