package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// findLongTests returns the names of the Test functions that call longtest.Skip, and their packages.
func findLongTests(tree fs.FS) (packages, tests []string, err error) {
	err = fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), ".") {
			// Skip hidden directories, because .remora-dev contains mounts that may hang.
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Test") && callsSkip(f) {
				packages, tests = append(packages, "./"+path.Dir(name)), append(tests, f.Name.Name)
			}
		}
		return nil
	})
	slices.Sort(packages)
	slices.Sort(tests)
	return slices.Compact(packages), slices.Compact(tests), err
}

func callsSkip(f *ast.FuncDecl) bool {
	for node := range ast.Preorder(f) {
		if call, ok := node.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "longtest.Skip" {
			return true
		}
	}
	return false
}
