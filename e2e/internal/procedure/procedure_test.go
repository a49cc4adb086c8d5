package procedure

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestProceduresAreTested checks that e2e/kube names each command of the pages, and no other. It needs
// no cluster. A test names a command with a call such as u.step("Drain a node", "kubectl uncordon").
func TestProceduresAreTested(t *testing.T) {
	commands, err := Read("../../..")
	require.NoError(t, err)
	require.NotEmpty(t, commands)
	files, err := filepath.Glob("../../kube/*_test.go")
	require.NoError(t, err)
	tested := map[Command]bool{}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			section, text, isStep := stepOf(node)
			if !isStep {
				continue
			}
			c, err := commands.Find(section, text)
			if err != nil {
				t.Errorf("%s: %v", filepath.Base(name), err)
			}
			tested[c] = true
		}
	}
	for _, c := range commands {
		if !tested[c] {
			t.Errorf("%s, section %q: no test in e2e/kube runs: %s", c.Page, c.Section, c.Script)
		}
	}
}

// stepOf returns the arguments of a call of the method step.
func stepOf(node ast.Node) (section, text string, ok bool) {
	call, ok := node.(*ast.CallExpr)
	if !ok || len(call.Args) != 2 {
		return "", "", false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	return literal(call.Args[0]), literal(call.Args[1]), ok && method.Sel.Name == "step"
}

func literal(e ast.Expr) (text string) {
	if lit, ok := e.(*ast.BasicLit); ok {
		text, _ = strconv.Unquote(lit.Value) // empty for a number
	}
	return text
}

func TestParse(t *testing.T) {
	const page = "# A\n\n- a list\n    that continues\n\n    one   # first\n    one \\\n      two\n\n" +
		"## B\n\n    $ three\n    NAME\n\n```yaml\n# C\nkind: Pod\n```\n\n```sh\nfour\n\nfive\n```\n\n1. Then:\n\n       six"
	all := Parse("p", page)
	require.Equal(t, Commands{{"p", "A", "one   # first", ""}, {"p", "A", "one \\\n  two", ""}, {"p", "B", "three", "NAME\n"},
		{"p", "B", "four", ""}, {"p", "B", "five", ""}, {"p", "B", "six", ""}}, all)

	exact, err := all.Find("A", "one")
	require.NoError(t, err)
	require.Equal(t, all[0], exact)
	_, err = all.Find("B", "f")
	require.ErrorContains(t, err, "has 2 commands")
	_, err = all.Find("B", "two")
	require.ErrorContains(t, err, "has 0 commands")
}
