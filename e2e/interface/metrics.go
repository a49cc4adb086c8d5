package main

import (
	"go/ast"
	"slices"
	"strings"
)

// metrics lists the exported metrics with their types and labels. It finds each Prometheus library
// call that defines a metric, even if a helper function in the package builds the name.
func (s *source) metrics(l list) {
	for _, p := range s.packages {
		for _, f := range p.files {
			for _, d := range f.Decls {
				s.findMetrics(p, f, d, nil, 0, l)
			}
		}
	}
}

// findMetrics adds the metrics that calls below n define to l and returns their names. in holds the
// values of the enclosing function's parameters.
func (s *source) findMetrics(p *pkg, f *ast.File, n ast.Node, in env, depth int, l list) (made []string) {
	ast.Inspect(n, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec: // for example, var x = describe(...)
			for i, v := range n.Values {
				for _, metric := range s.findMetrics(p, f, v, in, depth, l) {
					l[metric] = strings.Replace(l[metric], "metric", s.kindOf(p, n.Names[i].Name), 1)
					made = append(made, metric)
				}
			}
			return false
		case *ast.CallExpr:
			if metric, kind, ok := s.metric(p, f, n, in); ok {
				l[metric] = kind
				made = append(made, metric)
			} else if id, ok := n.Fun.(*ast.Ident); ok && depth < 3 {
				for i, t := range p.funcs[id.Name] {
					if inner, ok := s.bind(p, f, t, n.Args, in); ok {
						made = append(made, s.findMetrics(p, f, p.bodies[id.Name][i], inner, depth+1, l)...)
					}
				}
			}
		}
		return true
	})
	return made
}

// bind maps a function's parameters to the constant strings that a call passes. It returns false if
// no parameter has a known value.
func (s *source) bind(p *pkg, f *ast.File, t *ast.FuncType, args []ast.Expr, in env) (env, bool) {
	inner, known := env{}, false
	i := 0
	for _, field := range t.Params.List {
		_, rest := field.Type.(*ast.Ellipsis)
		for _, name := range field.Names {
			from, to := min(i, len(args)), min(i+1, len(args))
			if rest {
				to = len(args)
			}
			all := []string{}
			good := true
			for _, a := range args[from:to] {
				v, ok := s.eval(p, f, a, in)
				good = good && ok
				all = append(all, v...)
			}
			if good {
				inner[name.Name], known = all, true
			}
			i++
		}
	}
	return inner, known
}

// metric returns the name, type and labels of the metric that a Prometheus library call defines.
func (s *source) metric(p *pkg, f *ast.File, c *ast.CallExpr, in env) (name, meaning string, ok bool) {
	sel, isSel := c.Fun.(*ast.SelectorExpr)
	if !isSel || len(c.Args) == 0 {
		return "", "", false
	}
	if id, ok := sel.X.(*ast.Ident); !ok || id.Name != "prometheus" {
		return "", "", false
	}
	kind, labels := "metric", ast.Expr(nil)
	nameExpr := c.Args[0]
	if sel.Sel.Name == "NewDesc" {
		labels = c.Args[2]
	} else {
		opts, isOpts := nameExpr.(*ast.CompositeLit)
		if !isOpts {
			return "", "", false
		}
		for _, e := range opts.Elts {
			if kv, ok := e.(*ast.KeyValueExpr); ok && kv.Key.(*ast.Ident).Name == "Name" {
				nameExpr = kv.Value
			}
		}
		kind = strings.ToLower(strings.TrimPrefix(sel.Sel.Name, "New"))
		if strings.HasSuffix(kind, "vec") {
			labels = c.Args[1]
		}
		kind = strings.TrimSuffix(strings.TrimSuffix(kind, "vec"), "func")
	}
	names, ok := s.eval(p, f, nameExpr, in)
	if !ok || len(names) != 1 {
		return "", "", false
	}
	var by []string
	if labels != nil {
		if by, ok = s.eval(p, f, labels, in); !ok {
			return "", "", false
		}
	}
	by = slices.Sorted(slices.Values(by))
	return "metric " + names[0], kind + " {" + strings.Join(by, ",") + "}", true
}

// kindOf returns the type of the metric whose descriptor is in the named variable. Where the
// variable is used, it looks for a marker such as prometheus.CounterValue in the same call, in the
// called function, or in the enclosing function.
func (s *source) kindOf(p *pkg, variable string) string {
	found := "metric"
	uses := func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		return ok && id.Name == variable
	}
	for name, bodies := range p.bodies {
		for _, body := range bodies {
			if name == "Describe" {
				continue
			}
			ast.Inspect(body, func(n ast.Node) bool {
				c, ok := n.(*ast.CallExpr)
				if !ok || !slices.ContainsFunc(c.Args, func(e ast.Expr) bool { return uses(e) }) {
					return true
				}
				kind := kindIn(c)
				for _, inner := range p.bodies[calledName(c)] {
					if kind == "" {
						kind = kindIn(inner)
					}
				}
				if kind != "" {
					found = kind
				}
				return true
			})
			if found == "metric" && contains(body, uses) {
				if kind := kindIn(body); kind != "" {
					found = kind
				}
			}
		}
	}
	return found
}

func calledName(c *ast.CallExpr) string {
	switch f := c.Fun.(type) {
	case *ast.Ident:
		return f.Name
	case *ast.SelectorExpr:
		return f.Sel.Name
	}
	return ""
}

func contains(n ast.Node, is func(ast.Node) bool) (found bool) {
	ast.Inspect(n, func(n ast.Node) bool {
		found = found || n != nil && is(n)
		return !found
	})
	return found
}

// kindIn returns the metric type that is referenced below n, or "" unless there is exactly one.
func kindIn(n ast.Node) (kind string) {
	for _, k := range [][2]string{{"CounterValue", "counter"}, {"GaugeValue", "gauge"}, {"MustNewConstHistogram", "histogram"}} {
		if contains(n, func(n ast.Node) bool { id, ok := n.(*ast.Ident); return ok && id.Name == k[0] }) {
			if kind != "" {
				return ""
			}
			kind = k[1]
		}
	}
	return kind
}
