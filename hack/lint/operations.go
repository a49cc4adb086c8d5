package main

import (
	"go/ast"
	"go/types"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/analysis"
)

const module = "github.com/remora-storage/remora/"

// operation is the private state of one kind of operation on a volume.
type operation struct {
	name string
	// members lists the fields and methods of package v1alpha1 that expose the state, as TYPE.NAME.
	members []string
	// owners lists the directories and files that implement, request or explain the operation.
	owners []string
}

func operations() []operation {
	return []operation{
		{"a revert",
			[]string{"ClusterStatus.Revert", "ClusterStatus.Reverts", "VolumeObject.RevertTask", "VolumeObject.Reverts"},
			[]string{"internal/cluster/controller/internal/revert", "internal/cluster/waiting/reverts.go", "cmd/internal/admin/snapshots/revert.go"}},
		{"a standby",
			[]string{"ClusterStatus.Standby", "VolumeObject.IsStandby", "VolumeObject.StandbyLag"},
			[]string{"internal/cluster/controller/internal/standby", "internal/cluster/waiting/standbys.go", "cmd/internal/admin/standbys"}},
		{"a clone or an import",
			[]string{"ClusterStatus.Source"},
			[]string{"internal/cluster/controller/internal/datasource", "internal/cluster/waiting/sources.go"}},
		{"a move", []string{"ClusterStatus.Move"}, []string{"internal/cluster/controller/rules/moves.go"}},
		{"a keeper's task",
			[]string{"Volume.Revert", "Volume.Standby", "Volume.Reverting", "VolumeObject.AwaitsSource", "VolumeObject.ClonedOn"}, nil},
	}
}

// operationState reports code that uses the state of another operation instead of volume.ActivityOf.
func operationState() *analysis.Analyzer {
	return &analysis.Analyzer{Name: "operations", Doc: "check that only package volume combines the states of operations",
		Run: func(pass *analysis.Pass) (any, error) {
			directory, ours := strings.CutPrefix(pass.Pkg.Path(), module)
			if top, _, _ := strings.Cut(directory, "/"); !ours || slices.Contains([]string{"api", "volume", "e2e"}, top) {
				return nil, nil
			}
			for _, f := range pass.Files {
				if name := filepath.Base(pass.Fset.File(f.Pos()).Name()); !strings.HasSuffix(name, "_test.go") {
					checkOperations(pass, f, directory, path.Join(directory, name))
				}
			}
			return nil, nil
		}}
}

func checkOperations(pass *analysis.Pass, f *ast.File, directory, file string) {
	all := operations()
	for node := range ast.Preorder(f) {
		selector, _ := node.(*ast.SelectorExpr)
		member := memberOfAPI(pass.TypesInfo.Selections[selector])
		for _, op := range all {
			if slices.Contains(op.members, member) && !slices.Contains(op.owners, directory) && !slices.Contains(op.owners, file) {
				pass.Reportf(selector.Sel.Pos(), "%s is the state of %s; use volume.ActivityOf or volume.TaskOf", member, op.name)
			}
		}
	}
}

// memberOfAPI returns TYPE.NAME for a field or method of package v1alpha1, with the type that declares
// it. s may be nil.
func memberOfAPI(s *types.Selection) string {
	if s == nil || s.Obj().Pkg() == nil || s.Obj().Pkg().Path() != module+"api/v1alpha1" {
		return ""
	}
	owner, embedded := withoutPointer(s.Recv()), s.Index()
	for _, i := range embedded[:len(embedded)-1] {
		owner = withoutPointer(owner.Underlying().(*types.Struct).Field(i).Type())
	}
	if named, ok := owner.(*types.Named); ok {
		return named.Obj().Name() + "." + s.Obj().Name()
	}
	return ""
}

func withoutPointer(t types.Type) types.Type {
	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		t = p.Elem()
	}
	return types.Unalias(t)
}
