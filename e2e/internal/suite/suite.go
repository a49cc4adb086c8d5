// Package suite selects tests of e2e/kube without a cluster: the subset that CI runs, which
// e2e/GUARANTEES.md defines, and the shards of the whole suite.
package suite

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
)

// Dir is the directory of the suite, relative to the module's root.
const Dir = "e2e/kube"

// Test is a top-level test.
type Test struct {
	Name string
	// Parallel is set if the test shares the cluster with other tests.
	Parallel bool
}

// Tests returns the tests of the suite in the module at root.
func Tests(root string) ([]Test, error) { return testsIn(filepath.Join(root, Dir), "kube") }

// testsIn returns the tests that a directory has with the given build tags.
func testsIn(dir string, tags ...string) (tests []Test, err error) {
	builder := build.Default
	builder.BuildTags = tags
	pkg, err := builder.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(pkg.TestGoFiles, pkg.XTestGoFiles) {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Test") && f.Name.Name != "TestMain" {
				tests = append(tests, Test{Name: f.Name.Name, Parallel: calls(f, "parallel")})
			}
		}
	}
	return tests, nil
}

func calls(within ast.Node, function string) bool {
	for node := range ast.Preorder(within) {
		if call, ok := node.(*ast.CallExpr); ok && types.ExprString(call.Fun) == function {
			return true
		}
	}
	return false
}

// Pattern returns the value of -run that selects exactly the named tests and subtests.
func Pattern(names []string) string {
	return "^" + strings.ReplaceAll(strings.Join(names, "$|^"), "/", "$/^") + "$"
}
