package podsocket

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/golden"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

var (
	object = v1alpha1.Volume{Generation: 7, UID: "u1", Namespace: "shop", Name: "data-db-0", Class: "backed", Size: 1 << 30,
		Group: "0000000000000001", KeyID: "k1", Phase: v1alpha1.VolumeReady, Epoch: 3, Incarnation: 3, OwnerPod: "db-0", OwnerUID: "p1",
		Members: []v1alpha1.Member{{Replica: "00000000000000a1", Node: "n1", Disk: "disk-0", Role: v1alpha1.RoleVoter}}}
	pod = Pod{Names: map[string]string{"data": "pvc-1"}, KeepFree: 4096, Lacks: []string{"no quotas"}, Workflow: telemetry.PodStart("p1"),
		Claims: []Claim{{Name: "data", Flag: "name=data,size=1073741824", Bucket: spec.BucketUse{Class: "backed"}, Guest: true}}}
	view = View{Version: "v2", Volumes: []Assigned{{Volume: object, Disk: "disk-0", Share: 1 << 20, CloneOf: "source"}},
		Keepers: map[string]string{"n2": "10.0.0.2:9442"}, Certificate: "PEM", Roots: "PEM", Left: []string{"u0/00000000000000a0"},
		Requests: []Request{{ID: "r1", Method: "GET", Path: "/snapshots/status"}}}
	access   = identity.Access{Address: "10.0.0.1:9442", Certificate: "PEM", Roots: "PEM"}
	settings = Bucket{URL: "s3://b", Secret: "remora-system/s3", Variables: map[string]string{"AWS_REGION": "r"}}
	key      = []byte("key")
)

// plugin implements all handlers with fixed results, and records the arguments of its last call.
type plugin struct{ called []any }

func (p *plugin) record(args ...any) { p.called = args }

func (p *plugin) Pod(context.Context) (Pod, error)      { p.record("Pod"); return pod, nil }
func (p *plugin) Report(r health.Process)               { p.record("Report", r) }
func (p *plugin) RelayAccess() (identity.Access, error) { p.record("RelayAccess"); return access, nil }
func (p *plugin) Restored(name string, o Outcome)       { p.record("Restored", name, o) }
func (p *plugin) Respond(r Response)                    { p.record("Respond", r) }

func (p *plugin) Get(_ context.Context, name string) (v1alpha1.Volume, error) {
	p.record("Get", name)
	return object, map[string]error{"stale": volume.ErrStaleGeneration, "gone": volume.ErrNoSuchVolume, "other": ErrRefused}[name]
}

func (p *plugin) Update(_ context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error) {
	p.record("Update", v)
	return v, nil
}

func (p *plugin) Key(_ context.Context, name string) ([]byte, error) {
	p.record("Key", name)
	return key, nil
}

func (p *plugin) Watch(_ context.Context, version string) (View, error) {
	p.record("Watch", version)
	return view, nil
}

func (p *plugin) Bucket(_ context.Context, class string) (Bucket, error) {
	p.record("Bucket", class)
	return settings, nil
}

func (p *plugin) SourceVolume(_ context.Context, name, from string) (v1alpha1.Volume, error) {
	p.record("SourceVolume", name, from)
	return v1alpha1.Volume{UID: "u0"}, nil
}

func (p *plugin) SourceKey(_ context.Context, name string, s Source) ([]byte, error) {
	p.record("SourceKey", name, s)
	return key, nil
}

func (p *plugin) BucketBudget(_ context.Context, tenant string) (int64, error) {
	p.record("BucketBudget", tenant)
	if tenant == "later" {
		return 0, errors.New("connection refused")
	}
	return 1 << 30, nil
}

func (p *plugin) MayScrape(_ context.Context, token string) (bool, error) {
	p.record("MayScrape", token)
	return true, nil
}

func (p *plugin) UsesClass(_ context.Context, tenant, class string) (bool, error) {
	p.record("UsesClass", tenant, class)
	return true, nil
}

// exchange is one call of a Client.
type exchange struct {
	call   func(Client) (any, error)
	called []any // what the plugin must record
	result any   // what the call must return: a value, an error to match, or nil
}

var errTemporary = errors.New("any error that a client retries")

func exchanges(ctx context.Context) map[string]exchange {
	report := health.Process{Silent: map[string]time.Duration{"n2": time.Second}}
	source := Source{ID: "u0", KeyID: "k0", Wrapped: [][]byte{key}}
	outcome := Outcome{Failed: true, Message: "no snapshot"}
	reply := Response{ID: "r1", Code: 200, Body: []byte("{}")}
	get := func(name string, result any) exchange {
		return exchange{func(c Client) (any, error) { return c.Get(ctx, name) }, []any{"Get", name}, result}
	}
	budget := func(tenant string, result any) exchange {
		return exchange{func(c Client) (any, error) { return c.BucketBudget(ctx, tenant) }, []any{"BucketBudget", tenant}, result}
	}
	return map[string]exchange{
		"get":          get("data-db-0", object),
		"conflict":     get("stale", volume.ErrStaleGeneration),
		"notFound":     get("gone", volume.ErrNoSuchVolume),
		"refused":      get("other", ErrRefused),
		"later":        budget("later", errTemporary),
		"bucketBudget": budget("shop", int64(1<<30)),
		"names":        {func(c Client) (any, error) { return c.Pod(ctx) }, []any{"Pod"}, pod},
		"update":       {func(c Client) (any, error) { return c.Update(ctx, object) }, []any{"Update", object}, object},
		"key":          {func(c Client) (any, error) { return c.Key(ctx, "data-db-0") }, []any{"Key", "data-db-0"}, key},
		"watch":        {func(c Client) (any, error) { return c.Watch(ctx, "v1") }, []any{"Watch", "v1"}, view},
		"report":       {func(c Client) (any, error) { return nil, c.Report(ctx, report) }, []any{"Report", report}, nil},
		"relay":        {func(c Client) (any, error) { return c.RelayAccess(ctx) }, []any{"RelayAccess"}, access},
		"sourceKey":    {func(c Client) (any, error) { return c.SourceKey(ctx, "v", source) }, []any{"SourceKey", "v", source}, key},
		"restored":     {func(c Client) (any, error) { return nil, c.Restored(ctx, "v", outcome) }, []any{"Restored", "v", outcome}, nil},
		"respond":      {func(c Client) (any, error) { return nil, c.Respond(ctx, reply) }, []any{"Respond", reply}, nil},
		"mayScrape":    {func(c Client) (any, error) { return c.MayScrape(ctx, "b") }, []any{"MayScrape", "b"}, true},
		"usesClass":    {func(c Client) (any, error) { return c.UsesClass(ctx, "shop", "c") }, []any{"UsesClass", "shop", "c"}, true},
		"sourceVolume": {func(c Client) (any, error) { return c.SourceVolume(ctx, "v", "db") }, []any{"SourceVolume", "v", "db"},
			v1alpha1.Volume{UID: "u0"}},
		"bucket": {func(c Client) (any, error) {
			c.Keeper = Keeper{Token: "t", Address: "10.0.0.1:9442"}
			return c.Bucket(ctx, "backed")
		}, []any{"Bucket", "backed"}, settings},
	}
}

// checkClient makes the call against a socket that sends response, and returns the client's request.
func (e exchange) checkClient(t *testing.T, response func(request string) string) (request string) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := holder.Listen(path)
	require.NoError(t, err)
	defer l.Close()
	var result any
	var errCall error
	var calling sync.WaitGroup
	calling.Go(func() { result, errCall = e.call(Client{Socket: path}) })
	conn, err := l.Accept()
	require.NoError(t, err)
	defer conn.Close()
	request, err = bufio.NewReader(conn).ReadString('\n')
	require.NoError(t, err)
	_, err = fmt.Fprintln(conn, response(request))
	require.NoError(t, err)
	calling.Wait()
	switch want, fails := e.result.(error); {
	case errors.Is(want, errTemporary):
		require.Error(t, errCall)
		require.False(t, permanent(errCall))
	case fails:
		require.ErrorIs(t, errCall, want)
	default:
		require.NoError(t, errCall)
		require.Equal(t, e.result, result)
	}
	return strings.TrimSpace(request)
}

// checkPlugin dispatches a request, and returns the response.
func (e exchange) checkPlugin(t *testing.T, request string) string {
	var envelope struct{ Op string }
	require.NoError(t, json.Unmarshal([]byte(request), &envelope))
	p := &plugin{}
	response, err := Dispatch(t.Context(), p, envelope.Op, []byte(request))
	require.NoError(t, err)
	require.Equal(t, e.called, p.called)
	text, err := json.Marshal(response)
	require.NoError(t, err)
	return string(text)
}

// newCalls returns a context that ends the retries of a client that misunderstands a response.
func newCalls(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestGoldenMessages(t *testing.T) {
	got := golden.Messages{}
	for name, e := range exchanges(newCalls(t)) {
		got[name+">"] = e.checkClient(t, func(request string) string {
			got[name+"<"] = e.checkPlugin(t, request)
			return got[name+"<"]
		})
	}
	golden.Check(t, got)
}

func TestReleasedMessages(t *testing.T) {
	released := golden.Released(t)
	for name, e := range exchanges(newCalls(t)) {
		if name == "usesClass" || name == "sourceVolume" { // newer than the release
			continue
		}
		t.Run(name, func(t *testing.T) {
			require.JSONEq(t, released[name+"<"], e.checkPlugin(t, released[name+">"]))
			require.JSONEq(t, released[name+">"], e.checkClient(t, func(string) string { return released[name+"<"] }))
		})
	}
}

func FuzzDispatch(f *testing.F) {
	golden.Seed(f)
	f.Add([]byte(`{"op":"update"}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		var envelope Envelope
		if json.Unmarshal(line, &envelope) != nil {
			return
		}
		p := &plugin{}
		_, err := Dispatch(t.Context(), p, string(envelope.Op), line)
		require.Equal(t, err == nil, p.called != nil, "a request is either rejected or handled")
	})
}

func FuzzResponse(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, line []byte) {
		var a volumeResponse
		if json.Unmarshal(line, &a) != nil {
			return
		}
		_, err := objectOf(a, a.err())
		require.Equal(t, a.Code == "" && a.Object != nil, err == nil)
	})
}
