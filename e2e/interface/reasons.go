package main

import (
	"go/ast"
	"regexp"
	"strings"
)

// upperCamelCase is how Kubernetes spells a reason. Reasons in metrics and errors are lowercase.
var upperCamelCase = regexp.MustCompile(`^([A-Z]+[a-z0-9]+)+$`)

// reasons lists the reasons of events and conditions. These are the constant strings that are
// passed or assigned to a parameter or field named reason, and the used constants whose type is
// named reason or whose name starts with "reason".
func (s *source) reasons(l list) {
	uses := map[string]int{}
	s.inspect(func(_ *pkg, _ *ast.File, n ast.Node) {
		if id, ok := n.(*ast.Ident); ok {
			uses[id.Name]++
		}
	})
	s.inspect(func(p *pkg, f *ast.File, n ast.Node) {
		for _, e := range p.reasonsIn(n, uses) {
			if v, ok := s.eval(p, f, e, nil); ok && len(v) == 1 && upperCamelCase.MatchString(v[0]) {
				l["reason "+v[0]] = "reported"
			}
		}
	})
}

// reasonsIn returns the expressions that a node uses as a reason. uses counts identifiers by name.
func (p *pkg) reasonsIn(n ast.Node, uses map[string]int) (found []ast.Expr) {
	switch n := n.(type) {
	case *ast.KeyValueExpr:
		if isReason(n.Key) {
			found = append(found, n.Value)
		}
	case *ast.AssignStmt:
		for i, target := range n.Lhs {
			if isReason(target) && i < len(n.Rhs) {
				found = append(found, n.Rhs[i])
			}
		}
	case *ast.ValueSpec:
		for i, name := range n.Names {
			named := isReason(n.Type) || strings.HasPrefix(strings.ToLower(name.Name), "reason")
			if named && i < len(n.Values) && uses[name.Name] > 1 {
				found = append(found, n.Values[i])
			}
		}
	case *ast.CallExpr:
		for _, t := range p.funcs[calledName(n)] {
			found = append(found, reasonAmong(t.Params, n.Args)...)
		}
	case *ast.CompositeLit:
		if st, ok := p.types[typeName(n.Type)].expr.(*ast.StructType); ok {
			found = reasonAmong(st.Fields, n.Elts)
		}
	}
	return found
}

// reasonAmong returns the value at the position of the field or parameter named reason, if any.
func reasonAmong(fields *ast.FieldList, values []ast.Expr) []ast.Expr {
	i := 0
	for _, field := range fields.List {
		for _, name := range field.Names {
			if isReason(name) && i < len(values) {
				return values[i : i+1]
			}
			i++
		}
	}
	return nil
}

func isReason(e ast.Expr) bool {
	if sel, ok := e.(*ast.SelectorExpr); ok {
		e = sel.Sel
	}
	id, ok := e.(*ast.Ident)
	return ok && strings.EqualFold(id.Name, "reason")
}

// inspect visits every node of the module.
func (s *source) inspect(visit func(*pkg, *ast.File, ast.Node)) {
	for _, p := range s.packages {
		for _, f := range p.files {
			ast.Inspect(f, func(n ast.Node) bool {
				visit(p, f, n)
				return true
			})
		}
	}
}
