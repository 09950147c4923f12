package repository

import (
	"cmp"
	"go/ast"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The names that reach the real machine. Each starts with the last element of its import path.
var (
	networkNames = regexp.MustCompile(`^(` +
		`net\.(Listen([A-Z]\w*)?|(Dialer\.)?Dial([A-Z]\w*)?|Lookup\w+|Resolve\w+Addr|DefaultResolver|InterfaceAddrs)|tls\.(Dial\w*|Listen)|` +
		`dns\.(Client\.)?(Dial\w*|Exchange|ExchangeContext)|http\.(DefaultClient|DefaultTransport|Get|Head|Post|PostForm)|` +
		`.*\.ListenAndServe\w*)$`)
	programNames = regexp.MustCompile(`^(exec\.Command(Context)?|os\.StartProcess|hook\.Command\.Run)$`)
	fileNames    = regexp.MustCompile(`^os\.(Open\w*|Create\w*|Read\w+|WriteFile|Mkdir\w*|Remove\w*|Rename|Stat|Lstat|` +
		`Chmod|Chown|Lchown|Chtimes|Truncate|Link|Symlink|DirFS|CopyFS)$`)
	// kernelPath matches the expressions for files that are on no disk.
	kernelPath = regexp.MustCompile(`^((fmt\.Sprintf\()?"/(proc|sys)/|os\.DevNull$)`)
)

// findHostBypasses reports where the production code of a node reaches the machine without a host.Host. It knows only the types that
// a file spells out.
func findHostBypasses(h repository, report func(s sourceFile, line int, bypass hostBypass)) {
	finder := bypassFinder{needsHost: map[string]bool{}}
	var files []*fileScope
	for _, s := range h.files {
		if isNodeCode(s) {
			file := newFileScope(s)
			finder.addDeclarations(file)
			files = append(files, file)
		}
	}
	for _, file := range files {
		for _, d := range file.ast.Decls {
			finder.inspect(file, d, func(n ast.Node, bypass hostBypass) { report(file.sourceFile, h.line(n), bypass) })
		}
	}
}

func isNodeCode(s sourceFile) bool {
	top, _, _ := strings.Cut(s.dir, "/")
	return !s.test && !strings.HasSuffix(s.dir, "test") && slices.Contains([]string{"api", "consensus", "discovery", "gossip", "lb", "node"}, top)
}

// bypassFinder holds what findHostBypasses knows about all packages.
type bypassFinder struct {
	needsHost map[string]bool // the structs whose literals must set the field Host
}

// addDeclarations records the structs through which a package receives its Host.
func (b bypassFinder) addDeclarations(file *fileScope) {
	isHost := func(f *ast.Field) bool {
		return len(f.Names) == 1 && f.Names[0].Name == "Host" && file.nameOf(f.Type) == "host.Host"
	}
	for n := range ast.Preorder(file.ast) {
		spec, ok := n.(*ast.TypeSpec)
		if !ok {
			continue
		}
		name := spec.Name.Name
		holdsOptions := strings.HasSuffix(name, "Options") || slices.Contains([]string{"Client", "Config", "Env"}, name)
		if s, ok := spec.Type.(*ast.StructType); ok && holdsOptions && slices.ContainsFunc(s.Fields.List, isHost) {
			b.needsHost[file.nameOf(spec.Name)] = true
		}
	}
}

func (b bypassFinder) inspect(file *fileScope, d ast.Decl, report func(ast.Node, hostBypass)) {
	allowed := map[ast.Node]bool{}
	for n := range ast.Preorder(d) {
		if call, ok := n.(*ast.CallExpr); ok {
			allowed[harmlessName(file, call)] = true
		}
		if bypass := b.bypassOf(file, n); bypass != "" && !allowed[n] {
			report(n, bypass)
		}
	}
}

// harmlessName returns the name in a call that would be a bypass elsewhere, or nil.
func harmlessName(file *fileScope, call *ast.CallExpr) ast.Node {
	if len(call.Args) == 0 {
		return nil
	}
	if fileNames.MatchString(file.nameOf(call.Fun)) && kernelPath.MatchString(types.ExprString(call.Args[0])) {
		return call.Fun
	}
	return nil
}

// bypassOf returns how n itself bypasses the boundary, or "".
func (b bypassFinder) bypassOf(file *fileScope, n ast.Node) hostBypass {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		return bypassOfName(file.nameOf(n))
	case *ast.CompositeLit:
		return b.bypassOfValue(file.nameOf(n.Type), n.Elts)
	case *ast.ValueSpec:
		if len(n.Values) == 0 {
			return b.bypassOfValue(file.nameOf(n.Type), nil)
		}
	case *ast.CallExpr:
		if isNew(n) {
			return b.bypassOfValue(file.nameOf(n.Args[0]), nil)
		}
	}
	return ""
}

func bypassOfName(name string) hostBypass {
	switch {
	case networkNames.MatchString(name):
		return usesNetwork
	case programNames.MatchString(name):
		return runsProgram
	case fileNames.MatchString(name):
		return usesFiles
	}
	return ""
}

// bypassOfValue returns how a new value with these fields bypasses the boundary, or "".
func (b bypassFinder) bypassOfValue(typeName string, fields []ast.Expr) hostBypass {
	lacks := func(name string) bool {
		return !slices.ContainsFunc(fields, func(e ast.Expr) bool {
			field, ok := e.(*ast.KeyValueExpr)
			return ok && lastName(field.Key) == name
		})
	}
	switch {
	case typeName == "http.Transport", typeName == "http.Client" && lacks("Transport"), typeName == "net.Resolver" && lacks("Dial"):
		return usesNetwork
	case typeName == "host.Host", b.needsHost[typeName] && len(fields) > 0 && lacks("Host"): // empty options accompany an error
		return omitsHost
	}
	return ""
}

// fileScope resolves the names in a file.
type fileScope struct {
	sourceFile
	packages map[string]string // the last element of each import path, by its name in the file
	declared map[string]string // the type of each variable and field whose methods can be a bypass
}

func newFileScope(s sourceFile) *fileScope {
	file := &fileScope{sourceFile: s, packages: map[string]string{}, declared: map[string]string{}}
	for i, importPath := range s.imports() {
		name := path.Base(importPath)
		if alias := s.ast.Imports[i].Name; alias != nil {
			name = alias.Name
		}
		file.packages[name] = path.Base(importPath)
	}
	for n := range ast.Preorder(s.ast) {
		switch n := n.(type) {
		case *ast.Field:
			for _, name := range n.Names {
				file.declare(name, n.Type)
			}
		case *ast.ValueSpec:
			for _, name := range n.Names {
				file.declare(name, n.Type)
			}
			for i, value := range n.Values {
				file.declare(n.Names[i], value)
			}
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				file.declare(n.Lhs[i], value)
			}
		}
	}
	return file
}

func (f *fileScope) declare(name, typeOrValue ast.Expr) {
	if typeName := f.typeOf(typeOrValue); typeName == "dns.Client" || typeName == "net.Dialer" || typeName == "hook.Command" {
		f.declared[lastName(name)] = typeName
	}
}

// nameOf returns "package.Name", or "package.Type.Method" as far as the type is known.
func (f *fileScope) nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return path.Base(f.dir) + "." + e.Name
	case *ast.SelectorExpr:
		if x, ok := e.X.(*ast.Ident); ok && x.Obj == nil && f.packages[x.Name] != "" {
			return f.packages[x.Name] + "." + e.Sel.Name
		}
		return f.typeOf(e.X) + "." + e.Sel.Name
	}
	return ""
}

// typeOf returns the type that e has, names or points to. If that is unknown, it returns the name of e.
func (f *fileScope) typeOf(e ast.Expr) string {
	switch e := ast.Unparen(e).(type) {
	case *ast.StarExpr:
		return f.typeOf(e.X)
	case *ast.UnaryExpr:
		return f.typeOf(e.X)
	case *ast.CompositeLit:
		return f.nameOf(e.Type)
	case *ast.CallExpr:
		if isNew(e) {
			return f.typeOf(e.Args[0])
		}
	}
	return cmp.Or(f.declared[lastName(e)], f.nameOf(e))
}

func isNew(call *ast.CallExpr) bool {
	name, ok := call.Fun.(*ast.Ident)
	return ok && name.Name == "new" && len(call.Args) == 1
}
