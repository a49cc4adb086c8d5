package observe

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/status"
)

var errNotMounted = errors.New("not mounted")

// sharedSidecars has the pods a, b and c, which mount the volume "files", and the pod db, which does not.
type sharedSidecars struct {
	Sidecars
	rules  map[string]string // by pod
	broken string            // a pod whose requests fail
	silent string            // a pod that reports no status
}

func newSharedSidecars() sharedSidecars {
	return sharedSidecars{rules: map[string]string{"a": "auto", "b": "auto", "c": "auto", "db": "auto"}}
}

func (s sharedSidecars) Status(context.Context) (status.Report, error) {
	files := []status.Volume{{Volume: "files", Remote: true}}
	pods := []status.Pod{{Name: "a", Volumes: files}, {Name: "b", Volumes: files},
		{Name: "db", Volumes: []status.Volume{{Volume: "data"}}}, {Name: "c", Volumes: files}}
	for i, p := range pods {
		if p.Name == s.silent {
			pods[i] = status.Pod{Name: p.Name, Error: "timeout"}
		}
	}
	return status.Report{Pods: pods}, nil
}

func (s sharedSidecars) Get(_ context.Context, pod, _ string) ([]byte, error) {
	return []byte(`{"rule": "` + s.rules[pod] + `", "atStart": "auto"}`), nil
}

func (s sharedSidecars) Put(ctx context.Context, pod, path string) ([]byte, error) {
	if pod == s.broken {
		return nil, errNotMounted
	}
	_, query, _ := strings.Cut(path, "rule=")
	s.rules[pod], _, _ = strings.Cut(query, "&")
	return s.Get(ctx, pod, path)
}

func TestRuleChangesEverySidecarOfAVolume(t *testing.T) {
	s := newSharedSidecars()
	var out strings.Builder
	require.NoError(t, rule(t.Context(), &out, s, "files", []string{"off"}))
	require.Equal(t, map[string]string{"a": "off", "b": "off", "c": "off", "db": "auto"}, s.rules)

	out.Reset()
	s.rules["a"], s.rules["c"] = "auto", "auto"
	require.NoError(t, rule(t.Context(), &out, s, "files", nil))
	require.NoError(t, rule(t.Context(), &out, s, "data", nil))
	require.Equal(t, `pod a: files: auto
pod b: files: off (auto again when its sidecar restarts)
pod c: files: auto
data: auto
`, out.String())
}

func TestRuleContinuesAfterAFailedSidecar(t *testing.T) {
	s := newSharedSidecars()
	s.broken = "a"
	require.ErrorIs(t, rule(t.Context(), &strings.Builder{}, s, "files", []string{"off"}), errNotMounted)
	require.Equal(t, map[string]string{"a": "auto", "b": "off", "c": "off", "db": "auto"}, s.rules)
}

func TestRuleNamesUnreachableSidecars(t *testing.T) {
	s := newSharedSidecars()
	s.silent = "b"
	require.ErrorContains(t, rule(t.Context(), &strings.Builder{}, s, "files", []string{"off"}), `pod b may mount volume "files"`)
	require.Equal(t, map[string]string{"a": "off", "b": "auto", "c": "off", "db": "auto"}, s.rules)
	require.NoError(t, rule(t.Context(), &strings.Builder{}, s, "data", nil), "only its own pod can mount this volume")

	s.silent = "db"
	require.ErrorContains(t, rule(t.Context(), &strings.Builder{}, s, "data", nil), `pod db may mount volume "data", but its sidecar is unreachable: timeout`)
}
