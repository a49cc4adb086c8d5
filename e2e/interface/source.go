package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// source is a parsed Go module. It is not compiled or type-checked, so any commit can be read.
type source struct {
	module   string
	packages map[string]*pkg // keyed by directory
}

type pkg struct {
	dir    string
	files  []*ast.File
	types  map[string]typeOf
	values map[string]ast.Expr        // package-level constants and variables
	fileOf map[ast.Expr]*ast.File     // the file of each value, whose imports apply to it
	funcs  map[string][]*ast.FuncType // functions, methods and named closures, by name
	bodies map[string][]*ast.BlockStmt
	text   map[string]bool // types with a custom marshaler, assumed to be JSON strings
}

type typeOf struct {
	file *ast.File
	expr ast.Expr
}

// read parses the module at root, excluding tests, test helpers and e2e.
func read(root string) (*source, error) {
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		return nil, fmt.Errorf("DIR must contain the source of a release: %w", err)
	}
	name := regexp.MustCompile(`(?m)^module (\S+)`).FindSubmatch(mod)
	if name == nil {
		return nil, errors.New("go.mod has no module directive")
	}
	s := &source{module: string(name[1]), packages: map[string]*pkg{}}
	return s, filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, file)
		if err != nil {
			return err
		}
		if d.IsDir() {
			if rel != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || d.Name() == "e2e" ||
				rel == "bin" || strings.HasSuffix(d.Name(), "test")) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(rel, ".go") || strings.HasSuffix(rel, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		s.add(path.Dir(filepath.ToSlash(rel)), f)
		return nil
	})
}

func (s *source) add(dir string, f *ast.File) {
	p := s.packages[dir]
	if p == nil {
		p = &pkg{dir: dir, types: map[string]typeOf{}, values: map[string]ast.Expr{}, fileOf: map[ast.Expr]*ast.File{},
			funcs: map[string][]*ast.FuncType{}, bodies: map[string][]*ast.BlockStmt{}, text: map[string]bool{}}
		s.packages[dir] = p
	}
	p.files = append(p.files, f)
	for _, d := range f.Decls {
		switch d := d.(type) {
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					p.types[spec.Name.Name] = typeOf{f, spec.Type}
				case *ast.ValueSpec:
					for i, name := range spec.Names {
						if i < len(spec.Values) {
							p.values[name.Name], p.fileOf[spec.Values[i]] = spec.Values[i], f
						}
					}
				}
			}
		case *ast.FuncDecl:
			if d.Body == nil {
				continue
			}
			p.function(d.Name.Name, d.Type, d.Body)
			if n := d.Name.Name; d.Recv != nil && (n == "MarshalText" || n == "MarshalJSON") {
				name := typeName(d.Recv.List[0].Type)
				p.text[name] = name != "VolumeObject" // its marshaler writes all fields, and adds the unknown ones
			}
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		a, ok := n.(*ast.AssignStmt)
		if ok && len(a.Lhs) == 1 && len(a.Rhs) == 1 {
			name, named := a.Lhs[0].(*ast.Ident)
			if lit, ok := a.Rhs[0].(*ast.FuncLit); ok && named {
				p.function(name.Name, lit.Type, lit.Body)
			}
		}
		return true
	})
}

func (p *pkg) function(name string, t *ast.FuncType, body *ast.BlockStmt) {
	p.funcs[name] = append(p.funcs[name], t)
	p.bodies[name] = append(p.bodies[name], body)
}

func typeName(e ast.Expr) string {
	if star, ok := e.(*ast.StarExpr); ok {
		e = star.X
	}
	if id, ok := e.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}

// imported returns the package that f imports under name, and its import path. The package is nil
// if it is outside the module.
func (s *source) imported(f *ast.File, name string) (*pkg, string) {
	for _, i := range f.Imports {
		full, err := strconv.Unquote(i.Path.Value)
		if err != nil {
			continue
		}
		called := path.Base(full)
		if i.Name != nil {
			called = i.Name.Name
		}
		if called == name {
			return s.packages[strings.TrimPrefix(full, s.module+"/")], full
		}
	}
	return nil, name
}

// env maps the parameters of a called function to their string values.
type env map[string][]string

// eval returns the string values of an expression, or false if they cannot be determined
// statically.
func (s *source) eval(p *pkg, f *ast.File, e ast.Expr, in env) ([]string, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		return []string{text}, err == nil && e.Kind == token.STRING
	case *ast.ParenExpr:
		return s.eval(p, f, e.X, in)
	case *ast.BinaryExpr:
		a, ok := s.eval(p, f, e.X, in)
		b, ok2 := s.eval(p, f, e.Y, in)
		if !ok || !ok2 || e.Op != token.ADD || len(a) != 1 || len(b) != 1 {
			return nil, false
		}
		return []string{a[0] + b[0]}, true
	case *ast.Ident:
		if v, ok := in[e.Name]; ok {
			return v, true
		}
		if e.Name == "nil" {
			return nil, true
		}
		if v, ok := p.values[e.Name]; ok {
			return s.eval(p, p.fileOf[v], v, nil)
		}
	case *ast.SelectorExpr:
		if id, ok := e.X.(*ast.Ident); ok {
			if other, _ := s.imported(f, id.Name); other != nil && other.values[e.Sel.Name] != nil {
				v := other.values[e.Sel.Name]
				return s.eval(other, other.fileOf[v], v, nil)
			}
		}
	case *ast.CompositeLit: // a []string literal
		all := []string{}
		for _, x := range e.Elts {
			one, ok := s.eval(p, f, x, in)
			if !ok {
				return nil, false
			}
			all = append(all, one...)
		}
		return all, true
	}
	return nil, false
}

var socketName = regexp.MustCompile(`[a-z0-9.-]+\.sock\b`)

// names lists sockets, HTTP routes, keys of labels and annotations, and environment variables.
func (s *source) names(l list) {
	for _, p := range s.packages {
		for _, f := range p.files {
			variables(f, l)
			ast.Inspect(f, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.BasicLit, *ast.BinaryExpr:
					text, known := s.eval(p, f, n.(ast.Expr), nil)
					if known && len(text) == 1 {
						p.named(text[0], l)
					}
					return !known
				case *ast.CallExpr:
					s.called(p, f, n, l)
				}
				return true
			})
		}
	}
}

var (
	variable = regexp.MustCompile(`^[A-Z][A-Z0-9]*(_[A-Z0-9]+)*$`)
	family   = regexp.MustCompile(`^[A-Z][A-Z0-9]*(_[A-Z0-9]+)*_$`)
)

// variables lists the environment variables of a file that builds variable names from a common
// prefix, which ends in an underscore, and a suffix.
func variables(f *ast.File, l list) {
	var names, families []string
	ast.Inspect(f, func(n ast.Node) bool {
		if lit, ok := n.(*ast.BasicLit); ok {
			if text, err := strconv.Unquote(lit.Value); err == nil && variable.MatchString(text) {
				names = append(names, text)
			} else if err == nil && family.MatchString(text) {
				families = append(families, text)
			}
		}
		return true
	})
	for _, prefix := range families {
		owner, _, _ := strings.Cut(prefix, "_")
		for _, name := range names {
			if !strings.HasPrefix(name, owner+"_") {
				name = prefix + name
			}
			l["environment "+name] = "read"
		}
	}
}

var (
	route    = regexp.MustCompile(`^(GET|PUT|POST|DELETE) /\S*$`)
	labelKey = regexp.MustCompile(`^remora\.dev/[a-z-]+$`)
)

// named lists the HTTP route, label key or socket names in a constant string.
func (p *pkg) named(text string, l list) {
	switch {
	case route.MatchString(text) && p.dir == "internal/snapshotapi": // declares routes that the sidecar serves
		l["http sidecar "+text] = "answered"
	case route.MatchString(text):
		l["http "+p.dir+" "+text] = "answered"
	case labelKey.MatchString(text): // label, annotation, finalizer or taint key
		l["key "+text] = "known"
	case !strings.Contains(text, " "):
		for _, name := range socketName.FindAllString(text, -1) {
			l["socket "+name] = "there"
		}
	}
}

func (s *source) called(p *pkg, f *ast.File, c *ast.CallExpr, l list) {
	if len(c.Args) == 0 {
		return
	}
	arg, ok := s.eval(p, f, c.Args[0], nil)
	if !ok || len(arg) != 1 {
		return
	}
	switch calledName(c) {
	case "Getenv", "getenv", "LookupEnv":
		l["environment "+arg[0]] = "read"
	case "Handle", "HandleFunc", "handle":
		l["http "+p.dir+" "+arg[0]] = "answered"
	}
}
