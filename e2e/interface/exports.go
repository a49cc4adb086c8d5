package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strconv"
	"strings"
)

// isPublic reports whether other Go modules may rely on the exported names of a package.
func isPublic(dir string) bool {
	tree, _, _ := strings.Cut(dir, "/")
	return tree == "api" || tree == "webhook" ||
		slices.Contains([]string{"cachefs", "disk", "sidecar/status", "tiering/bucket", "tiering/bucket/s3"}, dir)
}

// exports lists the exported names of the public packages, with their types. Each field and method
// has its own line, so that adding a member changes no existing line.
func (s *source) exports(l list) {
	for dir, p := range s.packages {
		if !isPublic(dir) {
			continue
		}
		for _, f := range p.files {
			for _, d := range f.Decls {
				switch d := d.(type) {
				case *ast.FuncDecl:
					exportFunc("go "+dir+".", d, l)
				case *ast.GenDecl:
					s.exportSpecs(p, f, d, l)
				}
			}
		}
	}
}

func exportFunc(prefix string, d *ast.FuncDecl, l list) {
	if d.Recv != nil {
		receiver := baseName(d.Recv.List[0].Type)
		if !ast.IsExported(receiver) {
			return
		}
		prefix += receiver + "."
	}
	if d.Name.IsExported() {
		l[prefix+d.Name.Name] = typeText(d.Type)
	}
}

func (s *source) exportSpecs(p *pkg, f *ast.File, d *ast.GenDecl, l list) {
	prefix := "go " + p.dir + "."
	// These constants appear in Kubernetes objects and in JSON, so their values are released too.
	withValues := strings.HasPrefix(p.dir, "api/") || p.dir == "sidecar/status"
	for _, spec := range d.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			if spec.Name.IsExported() {
				exportType(prefix+spec.Name.Name, s.resolveAlias(p, f, spec), l)
			}
		case *ast.ValueSpec:
			for _, name := range spec.Names {
				if !name.IsExported() {
					continue
				}
				l[prefix+name.Name] = d.Tok.String()
				if v, ok := s.eval(p, f, name, nil); ok && len(v) == 1 && d.Tok == token.CONST && withValues {
					l[prefix+name.Name] += " " + strconv.Quote(v[0])
				}
			}
		}
	}
}

// resolveAlias returns the definition behind an alias of a struct or interface in this module, so
// that moving a type does not hide its members. For any other type it returns spec.Type.
func (s *source) resolveAlias(p *pkg, f *ast.File, spec *ast.TypeSpec) ast.Expr {
	if !spec.Assign.IsValid() {
		return spec.Type
	}
	if sel, ok := spec.Type.(*ast.SelectorExpr); ok {
		if p, _ = s.imported(f, typeName(sel.X)); p == nil {
			return spec.Type
		}
	}
	switch target := p.types[baseName(spec.Type)].expr; target.(type) {
	case *ast.StructType, *ast.InterfaceType:
		return target
	}
	return spec.Type
}

func exportType(name string, t ast.Expr, l list) {
	var members *ast.FieldList
	switch t := t.(type) {
	case *ast.StructType:
		l[name], members = "struct", t.Fields
	case *ast.InterfaceType:
		l[name], members = "interface", t.Methods
	default:
		l[name] = "type " + typeText(t)
		return
	}
	for _, m := range members.List {
		if embedded := baseName(m.Type); len(m.Names) == 0 && ast.IsExported(embedded) {
			l[name+"."+embedded] = "embedded " + typeText(m.Type)
		}
		for _, id := range m.Names {
			if id.IsExported() {
				l[name+"."+id.Name] = typeText(m.Type)
			}
		}
	}
}

// baseName is the name of a type without pointer, package and type arguments.
func baseName(t ast.Expr) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(t), "*"), "[")
	return name[strings.LastIndex(name, ".")+1:]
}

// typeText prints a type. It omits the parameter names of a function, which callers do not depend on.
func typeText(t ast.Expr) string {
	fn, ok := t.(*ast.FuncType)
	if !ok {
		return types.ExprString(t)
	}
	text := "func(" + typeList(fn.Params) + ")"
	if fn.Results != nil {
		text += " (" + typeList(fn.Results) + ")"
	}
	return text
}

func typeList(fields *ast.FieldList) string {
	var all []string
	for _, f := range fields.List {
		all = append(all, slices.Repeat([]string{typeText(f.Type)}, max(1, len(f.Names)))...)
	}
	return strings.Join(all, ", ")
}
