package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// runCI runs .ci/run in a temporary directory, with make replaced by a shell script. It returns the
// make targets that were started.
func runCI(t *testing.T, makeScript string, env ...string) (targets []string, output string, err error) {
	root := t.TempDir()
	ci, err := os.ReadFile("../../.ci/run")
	require.NoError(t, err)
	for name, text := range map[string]string{
		".ci/run":           string(ci),
		"hack/scripts/need": "#!/bin/sh\n",
		"fake/make":         "#!/bin/sh\necho $1 >>targets\n" + makeScript,
	} {
		require.NoError(t, os.MkdirAll(filepath.Join(root, filepath.Dir(name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o755))
	}
	cmd := exec.CommandContext(t.Context(), "bash", filepath.Join(root, ".ci", "run"))
	cmd.Env = append(env, "TURN=1", "PATH="+filepath.Join(root, "fake")+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	started, _ := os.ReadFile(filepath.Join(root, "targets")) // absent if no stage started
	return strings.Fields(string(started)), string(out), err
}

func TestCIPassesOnlyIfEveryStageDoes(t *testing.T) {
	stages, out, err := runCI(t, "")
	require.NoError(t, err, out)
	require.Subset(t, stages, []string{"test", "test-slow", "test-built", "test-race", "ci-untimed", "e2e-short", "ci-exclusive", "test-report"})

	for _, stage := range stages {
		_, out, err = runCI(t, "[ $1 != "+stage+" ]")
		if stage == "ci-prebuild" { // only fills caches for later stages
			require.NoError(t, err, out)
			continue
		}
		require.Error(t, err, "%s failed\n%s", stage, out)
	}
}

func TestCIFailsOnAnUnfinishedStage(t *testing.T) {
	for name, c := range map[string]struct{ script, budget string }{
		"hangs":                    {"[ $1 != test-slow ] || exec sleep 600", "2"},
		"hangs in the background":  {"[ $1 != ci-untimed ] || exec sleep 600", "2"},
		"exits with 0 when killed": {"trap 'exit 0' TERM; [ $1 != e2e-short ] || { sleep 600 & wait; }", "2"},
		"never starts":             {"", "0"},
	} {
		_, out, err := runCI(t, c.script, "CI_BUDGET_SECONDS="+c.budget)
		require.Error(t, err, "%s\n%s", name, out)
		require.Contains(t, out, "ci: FAILED", name)
	}
}
