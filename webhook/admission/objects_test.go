package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/tiering/recoverykey"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestValidateObject(t *testing.T) {
	public, _, err := recoverykey.Generate()
	require.NoError(t, err)
	bucket := `"bucket": {"url": "http://127.0.0.1/b", "secret": "s", "recoveryKey": "` + public.String()
	const withoutBucket = `"ship": "5s"`
	const schedule = `"selector": {}, "keep": {"last": 1}, "schedule": `
	for _, c := range []struct{ kind, spec, refusal string }{
		{"VolumeClass", bucket + `"}, "ship": "5s"`, ""},
		{"VolumeClass", bucket + `"}, "ship": "0s"`, `spec.ship: "0s": is out of range`},
		{"VolumeClass", bucket + `0"}`, "is mistyped"},
		{"VolumeClass", withoutBucket, ""},
		{"SnapshotSchedule", schedule + `"@daily"`, ""},
		{"SnapshotSchedule", schedule + `"0 0 30 2 *"`, "names a day that never comes"},
	} {
		var req admission.Request
		req.Kind.Kind, req.Object.Raw = c.kind, []byte(`{"metadata": {"name": "a"}, "spec": {`+c.spec+"}}")
		r, _ := validateObject(t.Context(), req)
		require.Equal(t, c.refusal == "", r.Allowed, r.Result.Message)
		require.Contains(t, r.Result.Message, c.refusal)
		require.Equal(t, c.spec == withoutBucket, len(r.Warnings) > 0)
	}
}

func TestNoBuiltInClassForOneWithABucket(t *testing.T) {
	s := spec.Spec{Volumes: []spec.Volume{{Name: "data", Class: "replicated"}}}
	named := map[string]string{"data.remora.dev/class": "replicated"}
	bad := func(class, key string) map[string][]spec.Problem {
		return map[string][]spec.Problem{class: {{Key: key}}}
	}
	require.Len(t, lostBackups(named, s, bad("replicated", "spec.bucket.url")), 1)
	require.Len(t, lostBackups(nil, s, bad("default", "spec.ship")), 1)
	require.Empty(t, lostBackups(named, s, bad("default", "spec.ship")))
	require.Empty(t, lostBackups(named, s, bad("replicated", "spec.minSize")))
}
