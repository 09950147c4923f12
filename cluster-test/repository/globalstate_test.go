package repository

import (
	"go/ast"
	"go/token"
	"strings"
	"testing"
)

// checkNoGlobalState forbids mutable package variables, because several nodes must be able to run in one process.
// Read-only values are allowed. It reports variables that are assigned, have their address taken, or have an inherently
// mutable type.
func checkNoGlobalState(t *testing.T, h repository) {
	vars := map[string]map[string]sourceFile{} // by directory, then by name
	for _, s := range h.files {
		if s.test {
			continue
		}
		for _, spec := range packageVars(s.ast) {
			if kind := mutableTypeName(spec); kind != "" {
				t.Errorf("%s:%d: package-level %s; move it into per-node state", s.path, h.line(spec), kind)
			}
			for _, name := range spec.Names {
				if vars[s.dir] == nil {
					vars[s.dir] = map[string]sourceFile{}
				}
				vars[s.dir][name.Name] = s
			}
		}
	}
	for _, s := range h.files {
		if s.test {
			continue
		}
		for _, name := range mutatedIdents(s.ast) {
			if isPackageVar(s.ast, name) && vars[s.dir][name.Name].ast != nil {
				t.Errorf("%s:%d: package-level variable %s is modified here", s.path, h.line(name), name.Name)
			}
		}
	}
}

func packageVars(file *ast.File) []*ast.ValueSpec {
	var specs []*ast.ValueSpec
	for _, d := range file.Decls {
		if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.VAR {
			for _, spec := range g.Specs {
				specs = append(specs, spec.(*ast.ValueSpec))
			}
		}
	}
	return specs
}

// mutableTypeName returns the variable's type if that type exists only to be mutated. sync.Pool is allowed, because its
// values are as good as new ones.
func mutableTypeName(spec *ast.ValueSpec) string {
	of := spec.Type
	if of == nil && len(spec.Values) == 1 {
		if literal, ok := spec.Values[0].(*ast.CompositeLit); ok {
			of = literal.Type
		}
	}
	if index, ok := of.(*ast.IndexExpr); ok {
		of = index.X
	}
	sel, ok := of.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	name := ""
	if x, ok := sel.X.(*ast.Ident); ok {
		name = x.Name + "." + sel.Sel.Name
	}
	if strings.HasPrefix(name, "atomic.") || (strings.HasPrefix(name, "sync.") && name != "sync.Pool") {
		return name
	}
	return ""
}

// mutatedIdents returns the root identifier of everything that a file assigns, increments or takes the address of.
func mutatedIdents(file *ast.File) []*ast.Ident {
	var names []*ast.Ident
	add := func(e ast.Expr) {
		if name := rootIdent(e); name != nil && name.Name != "_" {
			names = append(names, name)
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			if n.Tok != token.DEFINE {
				for _, e := range n.Lhs {
					add(e)
				}
			}
		case *ast.IncDecStmt:
			add(n.X)
		case *ast.UnaryExpr:
			if n.Op == token.AND {
				add(n.X)
			}
		case *ast.CallExpr:
			if f, ok := n.Fun.(*ast.Ident); ok && (f.Name == "delete" || f.Name == "clear") && len(n.Args) > 0 {
				add(n.Args[0])
			}
		}
		return true
	})
	return names
}

func rootIdent(e ast.Expr) *ast.Ident {
	for {
		switch x := e.(type) {
		case *ast.Ident:
			return x
		case *ast.SelectorExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.StarExpr:
			e = x.X
		case *ast.ParenExpr:
			e = x.X
		default:
			return nil
		}
	}
}

// isPackageVar distinguishes a package variable from a local of the same name, using the parser's resolution of local
// names.
func isPackageVar(file *ast.File, name *ast.Ident) bool {
	if name.Obj == nil {
		return true // declared in another file of the package, or imported
	}
	spec, ok := name.Obj.Decl.(*ast.ValueSpec)
	if !ok {
		return false
	}
	for _, v := range packageVars(file) {
		if v == spec {
			return true
		}
	}
	return false
}
