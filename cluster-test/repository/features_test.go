package repository

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestFeaturesUseSmallInterfaces checks that a feature declares the methods of Cluster, Syncer and Balancer that it uses. It may not name
// those types, and only its constructor may take them from admin.Env.
func TestFeaturesUseSmallInterfaces(t *testing.T) {
	t.Parallel()
	h := loadRepository(t)
	for _, s := range h.files {
		isFeature := isFeaturePackage(s.dir) || s.dir == "node/monitor"
		if s.test || !isFeature {
			continue
		}
		for _, use := range wholeComponentUses(s.ast) {
			t.Errorf("%s:%d: %s gives the feature every method; see \"Add a feature\" in CONTRIBUTING.md",
				s.path, h.line(use), types.ExprString(use))
		}
	}
}

var (
	componentType  = regexp.MustCompile(`^(cluster\.Cluster|statesync\.Syncer|lb\.Balancer)$`)
	componentField = regexp.MustCompile(`\b([eE]nv\.(Cluster|Syncer|Balancer)|opts\.Balancer)$`)
)

// wholeComponentUses returns the expressions that break the rule. It recognizes an admin.Env by its name, so it also returns those
// that are embedded or have another name.
func wholeComponentUses(file *ast.File) (uses []ast.Expr) {
	ast.PreorderStack(file, nil, func(n ast.Node, parents []ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			text := types.ExprString(n)
			if componentType.MatchString(text) || (componentField.MatchString(text) && !runsInConstructor(parents)) {
				uses = append(uses, n)
			}
		case *ast.Field:
			isNamedEnv := len(n.Names) == 1 && strings.EqualFold(n.Names[0].Name, "env")
			if types.ExprString(n.Type) == "*admin.Env" && !isNamedEnv {
				uses = append(uses, n.Type)
			}
		}
		return true
	})
	return uses
}

// runsInConstructor reports whether the innermost function among parents is a constructor. A function literal may run later.
func runsInConstructor(parents []ast.Node) bool {
	for _, parent := range slices.Backward(parents) {
		switch f := parent.(type) {
		case *ast.FuncLit:
			return false
		case *ast.FuncDecl:
			return f.Recv == nil && strings.HasPrefix(f.Name.Name, "New")
		}
	}
	return false
}

func TestWholeComponentUsesAreFound(t *testing.T) {
	t.Parallel()
	for source, want := range map[string]int{
		"func New(env *admin.Env) { s.cluster = env.Cluster }": 0,
		"func (s *S) run() { s.cluster.State() }":              0,
		"func (s *S) run() { s.env.Cluster.State() }":          1,
		"func New() { s.run = func() { env.Syncer.Close() } }": 1,
		"type S struct{ b *lb.Balancer }":                      1,
		"type S struct{ *admin.Env }":                          1,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(wholeComponentUses(file)); got != want {
			t.Errorf("%s: got %d uses, want %d", source, got, want)
		}
	}
}
