package main

import (
	"go/ast"
	"reflect"
	"strconv"
	"strings"
)

// optionalSuffix is appended to the meaning of a JSON key that is omitted when empty.
const optionalSuffix = ", or missing"

// keys lists the JSON keys of every top-level struct with JSON tags, including the keys of the
// structs nested in it. Nested structs are identified by key path, so their Go names may change.
func (s *source) keys(l list) {
	inner := map[ast.Expr]bool{}
	for _, p := range s.packages {
		for _, t := range p.types {
			if st, ok := t.expr.(*ast.StructType); ok && tagged(st) {
				s.shape(shape{p: p, file: t.file, visit: func(e ast.Expr) { inner[e] = inner[e] || e != t.expr }}, t.expr)
			}
		}
	}
	for _, p := range s.packages {
		for name, t := range p.types {
			if st, ok := t.expr.(*ast.StructType); ok && tagged(st) && !inner[t.expr] {
				s.shape(shape{p: p, file: t.file, path: "json " + p.dir + "." + name + " ", into: l}, t.expr)
			}
		}
	}
}

func tagged(st *ast.StructType) bool {
	for _, f := range st.Fields.List {
		if _, ok := jsonTag(f); ok {
			return true
		}
	}
	return false
}

func jsonTag(f *ast.Field) (string, bool) {
	if f.Tag == nil {
		return "", false
	}
	text, err := strconv.Unquote(f.Tag.Value)
	if err != nil {
		return "", false
	}
	return reflect.StructTag(text).Lookup("json")
}

// shape is the state of a recursive walk through a type.
type shape struct {
	p         *pkg
	file      *ast.File
	path      string
	suffix    string // appended to the meaning
	into      list   // receives the keys; may be nil
	visit     func(ast.Expr)
	ancestors []ast.Expr // enclosing structs, to stop at recursive types
}

func (w shape) is(what string) {
	if w.into != nil {
		w.into[w.path] = what + w.suffix
	}
}

func (s *source) shape(w shape, e ast.Expr) {
	switch e := e.(type) {
	case *ast.Ident:
		s.named(w, e.Name)
	case *ast.StarExpr:
		s.shape(w, e.X)
	case *ast.SelectorExpr:
		id, _ := e.X.(*ast.Ident)
		if id == nil {
			return
		}
		other, full := s.imported(w.file, id.Name)
		if other == nil {
			w.is(full + "." + e.Sel.Name)
			return
		}
		w.p = other
		s.named(w, e.Sel.Name)
	case *ast.ArrayType:
		if id, ok := e.Elt.(*ast.Ident); ok && id.Name == "byte" && e.Len == nil {
			w.is("string")
			return
		}
		w.path += "[]"
		s.shape(w, e.Elt)
	case *ast.MapType:
		w.path += "{}"
		s.shape(w, e.Value)
	case *ast.InterfaceType:
		w.is("anything")
	case *ast.StructType:
		s.fields(w, e)
	}
}

func (s *source) named(w shape, name string) {
	t, declared := w.p.types[name]
	switch {
	case w.p.text[name]:
		w.is("string")
	case declared:
		w.file = t.file
		s.shape(w, t.expr)
	case name == "string" || name == "error":
		w.is("string")
	case name == "bool":
		w.is("boolean")
	case name == "any":
		w.is("anything")
	default:
		w.is("number")
	}
}

func (s *source) fields(w shape, e *ast.StructType) {
	for _, outer := range w.ancestors {
		if outer == e {
			return
		}
	}
	if w.visit != nil {
		w.visit(e)
	}
	w.ancestors = append(w.ancestors[:len(w.ancestors):len(w.ancestors)], e)
	outer := w.path
	for _, f := range e.Fields.List {
		tag, _ := jsonTag(f)
		key, options, _ := strings.Cut(tag, ",")
		if key == "-" {
			continue
		}
		w.path, w.suffix = outer, ""
		if strings.Contains(options, "omit") {
			w.suffix = optionalSuffix
		}
		if len(f.Names) == 0 && key == "" { // JSON flattens an embedded struct
			s.shape(w, f.Type)
			continue
		}
		if key == "" {
			if key = f.Names[0].Name; !ast.IsExported(key) {
				continue
			}
		}
		w.path = outer + "." + key
		s.shape(w, f.Type)
	}
}
