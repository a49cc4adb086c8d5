package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/analysis"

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

func TestOperationsKeepTheirStateToThemselves(t *testing.T) {
	const api = `package v1alpha1
type ClusterStatus struct{ Revert, Move, Copies int }
type Status struct{ ClusterStatus }
type Other struct{ Revert int }
func use(st *Status, o Other) int { return st.Revert + st.Move + st.Copies + o.Revert }`
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, "a.go", api, 0)
	require.NoError(t, err)
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
	_, err = new(types.Config).Check(module+"api/v1alpha1", files, []*ast.File{f}, info)
	require.NoError(t, err)
	for file, want := range map[string][]string{
		"internal/cluster/node/pvc.go":                          {"ClusterStatus.Revert", "ClusterStatus.Move"},
		"internal/cluster/controller/internal/revert/phases.go": {"ClusterStatus.Move"},
		"internal/cluster/controller/rules/moves.go":            {"ClusterStatus.Revert"},
	} {
		var found []string
		report := func(d analysis.Diagnostic) { found = append(found, strings.Fields(d.Message)[0]) }
		checkOperations(&analysis.Pass{TypesInfo: info, Report: report}, f, path.Dir(file), file)
		require.Equal(t, want, found, file)
	}
}

func TestEveryLinterReports(t *testing.T) {
	longtest.Skip(t)
	dir := t.TempDir()
	binary := filepath.Join(dir, "lint")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-w", "-o", binary, ".").CombinedOutput()
	require.NoError(t, err, "%s", out)
	lint := func(deniedImport string) string {
		for name, text := range map[string]string{
			"go.mod":         "module a\ngo 1.27\n",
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
