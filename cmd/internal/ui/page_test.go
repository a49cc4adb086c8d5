package ui_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
)

var saveTo = flag.String("save", "", "write the pages into this directory, to look at them in a browser")

const markup = `<img src=x>"&</a>` + "\u202e"

// pod implements ui.Sidecars with a real recorder. Each activity request first records another
// fsync on every volume.
type pod struct {
	r       *telemetry.Recorder
	volumes []string
	now     int64
}

func (p *pod) Pods(context.Context) ([]string, error) { return []string{"db-0", "db-1"}, nil }

func (p *pod) Status(context.Context) (status.Report, error) {
	owner := status.Pod{Name: "db-0", Node: "node-0"}
	for i, name := range p.volumes {
		v := status.Volume{Volume: name, State: status.Mounted, Size: 200 << 30, Used: uint64(i%182) << 30}
		v.CommittedIndex, v.Replicas = 5000, []status.Replica{{Node: "node-0", Role: status.Voter, State: status.InSync}}
		if name == markup {
			v.InBucket = 5 << 20
			v.Replicas = append(v.Replicas, status.Replica{ID: "1", Node: markup, Role: status.Voter})
		}
		if name == "data-0" {
			v.Tiering = &status.Tiering{LocalBytes: 1 << 30, ColdBytes: 3 << 30, HitRate: new(0.9999), Reads: 10000,
				WindowSeconds: 300}
		}
		owner.Volumes = append(owner.Volumes, v)
	}
	keeper := status.Pod{Hosted: []status.Hosted{{ID: "1", State: status.Syncing, Last: 289}}}
	return status.Report{Pods: []status.Pod{owner, keeper}}, nil
}

func (p *pod) Get(_ context.Context, pod, path string) ([]byte, error) {
	w, q := httptest.NewRecorder(), httptest.NewRequest("GET", path, nil)
	switch {
	case pod == "db-1":
		return nil, errors.New("connection refused")
	case q.URL.Path == "/snapshots":
		return []byte(`[{"number": 7, "phase": "stored", "automatic": true, "pins": [{"id": "a"}], "bytes": 3145728}]`), nil
	case q.URL.Path == "/paths":
		return []byte(`{"1": "/base/wal"}`), nil
	case q.URL.Path == "/traces":
		p.r.ServeTraces(w, q)
	default:
		p.sync()
		p.r.ServeActivity(w, q)
	}
	return w.Body.Bytes(), nil
}

func (p *pod) sync() {
	for _, name := range p.volumes {
		v := p.r.Volume(name, telemetry.Sampling{})
		io, start := v.Begin(telemetry.OpFsync, 1, 1), p.now
		if p.now += 1e6; name == markup {
			p.now += 299e6
		}
		commit := v.Commit(start, p.now, 1, 1, uint64(start), uint64(start), nil)
		v.Part(commit, telemetry.Part{Peer: 1, Start: start, End: p.now, Synced: (p.now - start) / 10 * 9})
		io.Committed(start, uint64(start), commit)
		io.End(0)
	}
}

func get(t *testing.T, address string, code int, file string) string {
	answer, err := http.Get(address)
	require.NoError(t, err)
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	require.Equal(t, code, answer.StatusCode, string(b))
	// html/template emits ZgotmplZ in place of an unsafe value.
	for _, never := range []string{"<img", "<script", "ZgotmplZ", "\u202e"} {
		require.NotContains(t, string(b), never)
	}
	if *saveTo != "" {
		require.NoError(t, os.WriteFile(filepath.Join(*saveTo, file+".html"), b, 0o644))
	}
	return string(b)
}

func TestPage(t *testing.T) {
	long := strings.Repeat("w", 63)
	p := &pod{volumes: []string{long, markup}, now: 1000e9}
	for i := range 198 {
		p.volumes = append(p.volumes, fmt.Sprint("data-", i))
	}
	var err error
	p.r, err = telemetry.New(telemetry.Config{Service: "s", Endpoint: "file:/dev/null", Now: func() int64 { return p.now },
		Nodes: func(string) map[uint64]string { return map[uint64]string{1: markup} }})
	require.NoError(t, err)
	defer p.r.Close(t.Context())
	// The first round of fsyncs ends up too old for the heat map.
	for _, idle := range []int64{290e9, 60e9} {
		p.sync()
		p.now += idle
	}
	s, err := ui.Open(ui.Config{Sidecars: p, Namespace: long, Listen: "127.0.0.1:0", Jaeger: "http://jaeger/"})
	require.NoError(t, err)
	defer s.Close()

	one := get(t, s.URL+"?volume="+url.QueryEscape(markup), 200, "markup")
	for _, text := range []string{
		"<h1>&lt;img src=x&gt;", "requests wait for the disk of a peer", "is Syncing", "<td>4711", "3.0 MiB",
		">automatic<", ">pinned<", "5.0 MiB only in the bucket",
		"fsync /base/wal 300ms", "margin-left:5.0%;width:90.0%", `href="http://jaeger/trace/`, "1 between 262ms and 524ms, 1m0s ago",
	} {
		require.Contains(t, one, text)
	}
	require.Equal(t, 2, strings.Count(one, "<rect"))
	require.NotContains(t, get(t, s.URL+"?volume="+long, 200, "long"), "300ms", "a request of another volume")

	tiered := get(t, s.URL+"?volume=data-0", 200, "tiered")
	require.Contains(t, tiered, "1.0 GiB local, 3.0 GiB only in the bucket")
	require.Contains(t, tiered, "Hit rate, 5 minutes</h2><b>99.9%</b>")
	require.NotContains(t, one, "Hit rate")

	all := get(t, s.URL, 200, "all")
	require.Contains(t, all, "1.0 GiB local, 3.0 GiB cold, 99.9% hits")
	require.Equal(t, 200, strings.Count(all, `<a class="row"`))
	require.Less(t, strings.Index(all, "<strong>&lt;img"), strings.Index(all, "<strong>www"), "volumes with warnings must come first")
	require.Contains(t, all, "pod db-1 is not responding: connection refused")

	require.Contains(t, get(t, s.URL+"?volume=%3Cimg", 404, "unknown"), "serves a volume &lt;img")
	require.NotContains(t, get(t, s.URL[:len(s.URL)-1], 404, "secret"), "data-")
}

func TestBadConfig(t *testing.T) {
	_, err := ui.Open(ui.Config{Listen: "8080"})
	require.ErrorContains(t, err, "use a free HOST:PORT")
	_, err = ui.Open(ui.Config{Listen: "127.0.0.1:0", Jaeger: "localhost:16686"})
	require.ErrorContains(t, err, "use for example http://localhost:16686")
}

// standbySite has a standby, and therefore no pods.
type standbySite struct{ pod }

func (*standbySite) Pods(context.Context) ([]string, error) { return nil, nil }

func (*standbySite) Standbys(context.Context) ([]ui.Standby, error) {
	return []ui.Standby{{Claim: "db-data", Role: "Standby", Until: "12:00:00", Lag: "7s", Message: markup}}, nil
}

func TestStandbyPanel(t *testing.T) {
	s, err := ui.Open(ui.Config{Sidecars: &standbySite{}, Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer s.Close()
	require.Regexp(t, `(?s)db-data.*Standby.*7s<small>recoverable until 12:00:00`, get(t, s.URL, 200, "standby"))
}
