package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/remora-storage/remora/e2e/internal/suite"
)

// blackBoxPackages test Remora in child processes, on real mounts and devices.
const blackBoxPackages = "./e2e ./e2e/fsx ./e2e/powercut"

// longTests are the tests of `make test-long`.
type longTests struct {
	packages []string
	fixed    []string // run in every turn
	rotated  []string // the black-box tests that call longtest.Skip
}

// findLongTests returns the tests that use package longtest, and all tests of the black-box packages.
func findLongTests(tree fs.FS) (long longTests, err error) {
	graphs, err := readCallGraphs(tree)
	for _, dir := range slices.Sorted(maps.Keys(graphs)) {
		g := graphs[dir]
		marked := g.callers("longtest.Skip", "longtest.Seeds")
		blackBox := slices.Contains(strings.Fields(blackBoxPackages), "./"+dir)
		if blackBox || len(marked) > 0 {
			long.packages = append(long.packages, "./"+dir)
		}
		for _, name := range slices.Sorted(maps.Keys(g)) {
			switch isMarked := slices.Contains(marked, name); {
			case !strings.HasPrefix(name, "Test") || name == "TestMain":
			case blackBox && isMarked:
				long.rotated = append(long.rotated, name)
			case blackBox || isMarked:
				long.fixed = append(long.fixed, name)
			}
		}
	}
	return long, err
}

// rotatedIn returns the rotated tests that run in a turn.
func (l longTests) rotatedIn(turn suite.Turn) (names []string) {
	for i, name := range l.rotated {
		if turn == 0 || i%suite.Turns+1 == int(turn) {
			names = append(names, name)
		}
	}
	return names
}

// printLong implements `testreport long WHAT [TURN]`.
func printLong(out io.Writer, tree fs.FS, args []string) error {
	var turn suite.Turn
	if len(args) > 1 {
		if err := turn.Set(args[1]); err != nil {
			return err
		}
	}
	long, err := findLongTests(tree)
	if err != nil {
		return err
	}
	switch args[0] {
	case "packages":
		_, err = fmt.Fprintln(out, strings.Join(long.packages, " "))
	case "blackbox":
		_, err = fmt.Fprintln(out, blackBoxPackages)
	case "rotated":
		_, err = fmt.Fprintln(out, "rotated black-box tests:", strings.Join(long.rotatedIn(turn), " "))
	case "pattern":
		_, err = fmt.Fprintf(out, "^(%s)$\n", strings.Join(slices.Concat(long.fixed, long.rotatedIn(turn)), "|"))
	default:
		return errUsage
	}
	return err
}

// callGraph maps the functions in the test files of a package to the functions that they call.
type callGraph map[string][]string

// readCallGraphs returns the call graph of each directory. It omits files with build constraints.
func readCallGraphs(tree fs.FS) (map[string]callGraph, error) {
	graphs := map[string]callGraph{}
	return graphs, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && name != "." && (name == "bin" || strings.HasPrefix(entry.Name(), ".")) {
			// bin may hold the sources of a release, and .remora-dev has mounts that may hang.
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil || bytes.HasPrefix(source, []byte("//go:build")) {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		if graphs[dir] == nil {
			graphs[dir] = callGraph{}
		}
		graphs[dir].add(file)
		return nil
	})
}

func (g callGraph) add(file *ast.File) {
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil {
			for node := range ast.Preorder(f) {
				if call, ok := node.(*ast.CallExpr); ok {
					callee, _, _ := strings.Cut(types.ExprString(call.Fun), "[") // without type arguments
					g[f.Name.Name] = append(g[f.Name.Name], callee)
				}
			}
		}
	}
}

// callers returns the functions that call one of the targets, directly or through other functions.
func (g callGraph) callers(targets ...string) []string {
	found := slices.Clone(targets)
	for i := 0; i < len(found); i++ {
		for name, calls := range g {
			if slices.Contains(calls, found[i]) && !slices.Contains(found, name) {
				found = append(found, name)
			}
		}
	}
	return found[len(targets):]
}
