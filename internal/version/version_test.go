package version

import (
	"encoding/json"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRead checks the reported version for each way of building a binary.
func TestRead(t *testing.T) {
	vcs := []debug.BuildSetting{{Key: "vcs.revision", Value: "3f2a"}, {Key: "vcs.time", Value: "2026-11-21T10:00:00Z"}, {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		how     string
		build   debug.BuildInfo
		stamp   string
		release string
		want    string
	}{
		{"go build in a checkout", debug.BuildInfo{Main: debug.Module{Version: "v1.2.3+dirty"}, Settings: vcs}, "0000", "", "v1.2.3+dirty (commit 3f2a, with uncommitted changes)"},
		{"make build in a worktree", debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, "77aa", "", "dev (commit 77aa)"},
		{"make build in a dirty worktree", debug.BuildInfo{}, "77aa-dirty", "", "dev (commit 77aa, with uncommitted changes)"},
		{"go install of a release", debug.BuildInfo{Main: debug.Module{Version: "v1.2.3", Sum: "h1:x"}}, "", "", "v1.2.3"},
		{"go install of a commit", debug.BuildInfo{Main: debug.Module{Version: "v0.0.0-20261121100000-0123456789ab", Sum: "h1:x"}}, "", "", "v0.0.0-20261121100000-0123456789ab (commit 0123456789ab)"},
		{"make release", debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, "77aa", "v1.2.3", "v1.2.3 (commit 77aa)"},
		{"make release in a dirty worktree", debug.BuildInfo{}, "77aa-dirty", "v1.2.3+dirty", "v1.2.3+dirty (commit 77aa, with uncommitted changes)"},
		{"an archive of the sources", debug.BuildInfo{}, "", "", "dev (built without version control: commit unknown)"},
	} {
		require.Equal(t, c.want, read(&c.build, c.stamp, c.release).String(), c.how)
	}
	text, err := json.Marshal(read(&debug.BuildInfo{}, "", ""))
	require.NoError(t, err)
	require.Contains(t, string(text), `"version":"dev","commit":"unknown","go":"go`)
	require.NotContains(t, string(text), "modified", "an unknown state must be omitted, not reported as false")
}

// TestImage checks that only release versions get their own image tag.
func TestImage(t *testing.T) {
	for version, want := range map[string]string{
		"v1.2.3": "remora:1.2.3", "v1.2.3-rc.1": "remora:1.2.3-rc.1", "v1.2.3+dirty": "remora:1.2.3_dirty",
		"dev": "remora:0.1.0", "v0.0.0-20261121100000-0123456789ab": "remora:0.1.0", "v1.2.4-0.20261121100000-0123456789ab+dirty": "remora:0.1.0",
	} {
		require.Equal(t, want, Info{Version: version}.Image("remora:0.1.0"), version)
	}
}
