package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

const faultySource = `package a

import "errors"

var ErrA = errors.New("a")

func unused(err error) bool {
	return err == ErrA
	panic(err)
}
`

func TestEveryLinterReports(t *testing.T) {
	longtest.Skip(t)
	dir := t.TempDir()
	binary := filepath.Join(dir, "lint")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-w", "-o", binary, ".").CombinedOutput()
	require.NoError(t, err, "%s", out)
	lint := func(deniedImport string) string {
		for name, text := range map[string]string{
			"go.mod":         "module a\ngo 1.26\n",
			"a.go":           faultySource,
			".depguard.yaml": "all: {listMode: lax, deny: {" + deniedImport + ": denied}}",
		} {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		}
		cmd := exec.CommandContext(t.Context(), binary, ".")
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.Error(t, err, "%s", out)
		return string(out)
	}
	findings := lint("os")
	for _, check := range []string{"(unreachable)", "(U1000)", "(errorlint)"} {
		require.Contains(t, findings, check)
	}
	require.NotContains(t, findings, "depguard")
	require.Contains(t, lint("errors"), "(depguard", "changed rules must invalidate cached results")
}
