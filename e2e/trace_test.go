package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// span holds the fields of an OTLP JSON span that the tests use.
type span struct {
	TraceID      string
	SpanID       string
	ParentSpanID string
	Name         string
	Start        string `json:"startTimeUnixNano"`
	End          string `json:"endTimeUnixNano"`
	Attributes   []struct {
		Key   string
		Value struct {
			StringValue, IntValue string
			BoolValue             json.RawMessage
		}
	}
	Links []struct{ TraceID, SpanID string }
}

func (s span) attribute(key string) string {
	for _, a := range s.Attributes {
		if a.Key == key {
			return a.Value.StringValue + a.Value.IntValue + string(a.Value.BoolValue)
		}
	}
	return ""
}

func (s span) number(t *testing.T, key string) int {
	t.Helper()
	n, err := strconv.Atoi(s.attribute(key))
	require.NoError(t, err, "%s of %s", key, s.Name)
	return n
}

func (s span) nanoseconds(t *testing.T, which string) int64 {
	t.Helper()
	text := s.Start
	if which == "end" {
		text = s.End
	}
	n, err := strconv.ParseInt(text, 10, 64)
	require.NoError(t, err)
	return n
}

// TestSpansOfOneWrite writes 4 KiB, calls fsync, and checks that the traces contain both spans and
// their children.
func TestSpansOfOneWrite(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	inode := strings.TrimSpace(i.worker("", "writesync", filepath.Join(i.mount("db-0"), "file")).run(time.Minute))
	var spans []span
	require.Eventually(t, func() bool {
		spans = readSpans(t, filepath.Join(i.dir, "traces", "db-0.jsonl"))
		return find(spans, func(s span) bool { return s.Name == "fuse.fsync" && s.attribute("file.inode") == inode }) != nil
	}, time.Minute, 100*time.Millisecond)

	child := func(parent *span, name string) *span {
		return find(spans, func(s span) bool {
			return s.Name == name && s.ParentSpanID == parent.SpanID && s.TraceID == parent.TraceID
		})
	}
	write := find(spans, func(s span) bool { return s.Name == "fuse.write" && s.attribute("file.inode") == inode })
	require.NotNil(t, write)
	require.Empty(t, write.ParentSpanID)
	require.Equal(t, "data-db-0", write.attribute("remora.volume"))
	require.Equal(t, 8192, write.number(t, "remora.io.offset"))
	require.Equal(t, 4096, write.number(t, "remora.io.size"))
	require.NotNil(t, child(write, "overlay"), "fuse.write has no child overlay")
	require.NotNil(t, child(write, "journal"), "fuse.write has no child journal")

	fsync := find(spans, func(s span) bool { return s.Name == "fuse.fsync" && s.attribute("file.inode") == inode })
	require.NotNil(t, child(fsync, "commit"), "fuse.fsync has no child commit")
	require.NotEmpty(t, fsync.attribute("remora.waited_for"))
	require.Len(t, fsync.Links, 1)
	commit := find(spans, func(s span) bool { return s.TraceID == fsync.Links[0].TraceID && s.SpanID == fsync.Links[0].SpanID })
	require.NotNil(t, commit, "fuse.fsync links to a span that does not exist")
	require.Equal(t, "group_commit", commit.Name)
	require.GreaterOrEqual(t, commit.number(t, "remora.commit.last_seq"), write.number(t, "remora.seq"))

	requireSpanCountsBalance(t, i)
	joinsTrace(t, i)
}

// joinsTrace checks that an fsync becomes a child of the span that its thread set with
// remora.traceparent. Calls after the thread clears that attribute must not join the trace.
func joinsTrace(t *testing.T, i *instance) {
	const trace, parent = "11112222333344445555666677778888", "aaaabbbbccccdddd"
	file := filepath.Join(i.mount("db-0"), "file")
	output := i.worker("", "traceparent", file, "00-"+trace+"-"+parent+"-01").run(time.Minute)
	var spans []span
	require.Eventually(t, func() bool {
		spans = readSpans(t, filepath.Join(i.dir, "traces", "db-0.jsonl"))
		return find(spans, func(s span) bool { return s.Name == "fuse.unlink" }) != nil &&
			find(spans, func(s span) bool { return s.Name == "fuse.fsync" && s.TraceID == trace }) != nil
	}, time.Minute, 100*time.Millisecond)
	for _, s := range spans {
		if s.TraceID == trace && strings.HasPrefix(s.Name, "fuse.") {
			require.NotContains(t, []string{"fuse.unlink", "fuse.setxattr"}, s.Name)
			require.Equal(t, parent, s.ParentSpanID)
			require.Equal(t, strings.TrimSpace(output), s.attribute("remora.caller.pid"))
		}
	}
}

// syncInTrace is a worker with the arguments FILE TRACEPARENT. It prints its thread ID, syncs the
// file with the traceparent set, then clears the traceparent and removes the file.
func syncInTrace(args []string) error {
	runtime.LockOSThread()
	fmt.Println(unix.Gettid())
	f, err := os.OpenFile(args[0], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	set := func(value string) error { return unix.Fsetxattr(int(f.Fd()), "remora.traceparent", []byte(value), 0) }
	if !errors.Is(set("nonsense"), unix.EINVAL) {
		return errors.New("a malformed traceparent did not get EINVAL")
	}
	return errors.Join(set(args[1]), f.Sync(), set(""), f.Close(), os.Remove(args[0]))
}

// TestSpansOfReplicas checks that the commit spans of a three-replica volume have a child span for
// each peer, with the peer's queue and journal times.
func TestSpansOfReplicas(t *testing.T) {
	t.Parallel()
	i := startThreeReplicas(t)
	// Only the leader receives the times of the peers, and a keeper can win the first election.
	require.Eventually(t, func() bool {
		return metrics(t, filepath.Join(i.dir, "run", "db-0", "sidecar.sock"))["remora_replica_leads"] == 1
	}, time.Minute, 20*time.Millisecond, "the pod's replica does not become the leader")
	// A commit needs only the local replica and one peer, so the slower peer may respond after the
	// commit has ended. Repeat the write until both peers have been seen.
	peers := map[string]bool{}
	for attempt := 0; len(peers) < 2 && attempt < 100; attempt++ {
		i.worker("", "writesync", filepath.Join(i.mount("db-0"), "file"+strconv.Itoa(attempt))).run(time.Minute)
		time.Sleep(100 * time.Millisecond)
		spans := readSpans(t, filepath.Join(i.dir, "traces", "db-0.jsonl"))
		for n := range spans {
			s := &spans[n]
			if s.Name != "replicate" {
				continue
			}
			commit := find(spans, func(o span) bool { return o.SpanID == s.ParentSpanID && o.TraceID == s.TraceID })
			require.NotNil(t, commit, "a span of a replica has no parent")
			require.Contains(t, []string{"group_commit", "commit"}, commit.Name)
			if s.attribute("remora.peer.late") == "true" {
				continue
			}
			for _, stage := range []string{"queue", "journal"} {
				child := find(spans, func(o span) bool { return o.Name == stage && o.ParentSpanID == s.SpanID && o.TraceID == s.TraceID })
				require.NotNil(t, child, "replicate below %s has no child %s", commit.Name, stage)
				require.GreaterOrEqual(t, child.nanoseconds(t, "start"), s.nanoseconds(t, "start"))
				require.LessOrEqual(t, child.nanoseconds(t, "end"), s.nanoseconds(t, "end"))
			}
			peers[s.attribute("remora.peer")] = true
		}
	}
	require.Len(t, peers, 2)
	requireSpanCountsBalance(t, i)
	requireMetricsDocumented(t, i)
	frozenPeers(t, i)
}

// requireMetricsDocumented checks that docs/reference/metrics.md lists every metric of a sidecar
// with a replicated volume, with the correct type and labels.
func requireMetricsDocumented(t *testing.T, i *instance) {
	t.Helper()
	page, err := os.ReadFile("../docs/reference/metrics.md")
	require.NoError(t, err)
	rows := map[string][]string{} // type and labels, by metric name
	for _, m := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (\\w+) \\| ([^|]*) \\|").FindAllStringSubmatch(string(page), -1) {
		rows[m[1]] = m[2:]
	}
	text := metricsText(t, filepath.Join(i.dir, "run", "db-0", "sidecar.sock"))
	types := regexp.MustCompile(`(?m)^# TYPE (remora_\w+) (\w+)$`).FindAllStringSubmatch(text, -1)
	require.Greater(t, len(types), 30)
	for _, m := range types {
		name, kind := m[1], m[2]
		require.Contains(t, rows, name)
		require.Equal(t, kind, rows[name][0], name)
		series := regexp.MustCompile(`(?m)^` + name + `(?:_count)?\{(.*)\}`).FindStringSubmatch(text)
		var labels []string
		if series != nil {
			for _, l := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(series[1], -1) {
				labels = append(labels, l[1])
			}
		}
		require.ElementsMatch(t, labels, strings.FieldsFunc(rows[name][1], func(r rune) bool { return r == ',' || r == ' ' }), name)
	}
}

// readSpans reads the complete lines of a file of OTLP JSON.
func readSpans(t *testing.T, file string) []span {
	t.Helper()
	b, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return nil
	}
	require.NoError(t, err)
	var spans []span
	for line := range strings.Lines(string(b)) {
		if !strings.HasSuffix(line, "\n") {
			break
		}
		var request struct {
			ResourceSpans []struct {
				ScopeSpans []struct{ Spans []span }
			}
		}
		require.NoError(t, json.Unmarshal([]byte(line), &request))
		for _, r := range request.ResourceSpans {
			for _, s := range r.ScopeSpans {
				spans = append(spans, s.Spans...)
			}
		}
	}
	return spans
}

func find(spans []span, ok func(span) bool) *span {
	for n := range spans {
		if ok(spans[n]) {
			return &spans[n]
		}
	}
	return nil
}

// requireSpanCountsBalance waits until the span queue is empty. It then checks that created =
// exported + sampled out + dropped, and that the trace file contains every exported span.
func requireSpanCountsBalance(t *testing.T, i *instance) {
	t.Helper()
	const prefix = "remora_trace_spans_"
	var m map[string]float64
	require.Eventually(t, func() bool {
		m = metrics(t, filepath.Join(i.dir, "run", "db-0", "sidecar.sock"))
		return m["remora_trace_queue_requests"] == 0 && m[prefix+"created_total"] > 0 &&
			m[prefix+"created_total"] == m[prefix+"exported_total"]+m[prefix+"sampled_out_total"]+m[prefix+"dropped_total"]
	}, time.Minute, 100*time.Millisecond, "created is not exported + sampled out + dropped")
	require.Zero(t, m[prefix+"dropped_total"])
	require.Len(t, readSpans(t, filepath.Join(i.dir, "traces", "db-0.jsonl")), int(m[prefix+"exported_total"]))
}

// metricsText fetches metrics in the Prometheus text format from a Unix socket.
func metricsText(t *testing.T, socket string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}}}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://sidecar/metrics", nil)
	require.NoError(t, err)
	response, err := client.Do(r)
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return string(text)
}

// metrics returns the sum of all series of each metric, by metric name.
func metrics(t *testing.T, socket string) map[string]float64 {
	t.Helper()
	sums := map[string]float64{}
	for line := range strings.Lines(metricsText(t, socket)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "#") {
			continue
		}
		name, value, _ := strings.Cut(line, " ")
		name, _, _ = strings.Cut(name, "{")
		if x, err := strconv.ParseFloat(value[strings.LastIndex(value, " ")+1:], 64); err == nil {
			sums[name] += x
		}
	}
	return sums
}

// writeAndSync is a worker that writes 4 KiB at offset 8 KiB, calls fsync, and prints the inode
// number.
func writeAndSync(args []string) error {
	f, err := os.Create(args[0])
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(make([]byte, 4096), 8192); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := printInode(f); err != nil {
		return err
	}
	return f.Close()
}
