package admission

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestValidateObject(t *testing.T) {
	public, _, err := recoverykey.Generate()
	require.NoError(t, err)
	bucket := `"bucket": {"url": "http://127.0.0.1/b", "secret": "s", "recoveryKey": "` + public.String()
	const schedule = `"selector": {}, "keep": {"last": 1}, "schedule": `
	for _, c := range []struct{ kind, spec, refusal string }{
		{"VolumeClass", bucket + `"}, "ship": "5s", "evictAbove": "1Gi", "snapshots": {"keep": 3}`, ""},
		{"VolumeClass", bucket + `"}, "ship": "0s"`, `spec.ship: "0s": is out of range`},
		{"VolumeClass", bucket + `0"}`, "is mistyped"},
		{"VolumeClass", strings.Replace(bucket, "http://", "", 1) + `"}`, "has no scheme"},
		{"SnapshotSchedule", `"selector": {}, "schedule": "@daily", "keep": 0`, "is not a mapping of retention rules"},
		{"SnapshotSchedule", schedule + `"@daily"`, ""},
		{"SnapshotSchedule", schedule + `"0 0 30 2 *"`, "matches no existing date"},
	} {
		r := admitObject(t, c.kind, c.spec)
		require.Equal(t, c.refusal == "", r.Allowed, r.Result.Message)
		require.Contains(t, r.Result.Message, c.refusal)
		require.Empty(t, r.Warnings)
	}
	for _, ignored := range []string{`"ship": "5s"`, `"snapshots": {"keep": 3}`, `"evictAbove": "1Gi"`, `"evictAfter": "1h"`} {
		r := admitObject(t, "VolumeClass", ignored)
		require.True(t, r.Allowed, ignored)
		require.Len(t, r.Warnings, 1, ignored)
	}
}

func admitObject(t *testing.T, kind, fields string) admission.Response {
	var req admission.Request
	req.Name, req.Kind.Kind, req.Object.Raw = "a", kind, []byte(`{"metadata": {"name": "a"}, "spec": {`+fields+"}}")
	r, _ := validateObject(t.Context(), req)
	return r
}

func TestNoBuiltInClassForAnInvalidOne(t *testing.T) {
	s := spec.Spec{Volumes: []spec.Volume{{Name: "data", Class: "replicated"}}}
	named := map[string]string{"data.remora.dev/class": "replicated"}
	bad := func(class, key string) map[string][]spec.Problem {
		return map[string][]spec.Problem{class: {{Key: key}}}
	}
	require.Len(t, fallbacks(named, s, bad("replicated", "spec.bucket.url")), 1)
	require.Len(t, fallbacks(nil, s, bad("default", "spec.ship")), 1)
	require.Empty(t, fallbacks(named, s, bad("default", "spec.ship")))
	require.Len(t, fallbacks(named, s, bad("replicated", "spec.minSize")), 1)
}
