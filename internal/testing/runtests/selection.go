package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// testPackage is what the test files of a package declare.
type testPackage struct {
	path       string
	tests      []testFunc
	usesUserID bool // so its tests may check other things as root
}

// testFunc is a top-level test, fuzz target or example.
type testFunc struct {
	name  string
	tiers []string // the functions of package testtier that its own statements call
}

// selector reports whether a test should run.
type selector func(p *testPackage, f testFunc) bool

func inTier(tier string) selector {
	return func(_ *testPackage, f testFunc) bool { return slices.Contains(f.tiers, tier) }
}

// notRunYet selects the tests that the text of WEIR_TEST_TIMES does not list as complete, and all that may depend on the user.
// It leaves out those of `make race-processes`.
func notRunYet(times string) selector {
	isComplete := map[string]bool{}
	for line := range strings.Lines(times) {
		if fields := strings.Fields(line); len(fields) == 4 { // a fifth one says "(skipped)"
			isComplete[fields[2]+" "+fields[3]] = true
		}
	}
	return func(p *testPackage, f testFunc) bool {
		if slices.Contains(f.tiers, "RaceProcesses") {
			return false
		}
		return p.usesUserID || !isComplete[testID{pkg: p.path, test: f.name}.String()]
	}
}

// selectTests returns a pattern for -run, and the packages that have selected tests. A test of one of those packages runs too if it
// has the name of a selected one.
func selectTests(packages []*testPackage, isSelected selector) (run string, paths []string, err error) {
	var names []string
	for _, p := range packages {
		count := len(names)
		for _, f := range p.tests {
			if isSelected(p, f) {
				names = append(names, f.name)
			}
		}
		if len(names) > count {
			paths = append(paths, p.path)
		}
	}
	if len(names) == 0 {
		return "", nil, errors.New("these packages have no such tests")
	}
	slices.Sort(names)
	return "^(" + strings.Join(slices.Compact(names), "|") + ")$", paths, nil
}

// loadPackages reads the test files of the packages that some patterns match, in the order of the patterns.
func loadPackages(goCommand string, patterns []string) (packages []*testPackage, err error) {
	list := exec.Command(goCommand, append([]string{"list", "-find", "-f", "{{.ImportPath}} {{.Dir}}"}, patterns...)...)
	list.Stderr = os.Stderr
	output, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	for line := range strings.Lines(string(output)) {
		path, dir, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		p, err := readPackage(path, dir)
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

func readPackage(path, dir string) (*testPackage, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	p := &testPackage{path: path}
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, entry.Name()), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		p.add(file)
	}
	return p, nil
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func (p *testPackage) add(file *ast.File) {
	for n := range ast.Preorder(file) {
		if _, name := callee(n); name == "Getuid" || name == "Geteuid" {
			p.usesUserID = true
		}
		f, isFunc := n.(*ast.FuncDecl)
		if isFunc && f.Recv == nil && f.Name.Name != "TestMain" && testName.MatchString(f.Name.Name) {
			p.tests = append(p.tests, testFunc{name: f.Name.Name, tiers: declaredTiers(f)})
		}
	}
}

func declaredTiers(f *ast.FuncDecl) (tiers []string) {
	for _, statement := range f.Body.List {
		if s, ok := statement.(*ast.ExprStmt); ok {
			if pkg, name := callee(s.X); pkg == "testtier" {
				tiers = append(tiers, name)
			}
		}
	}
	return tiers
}

// callee returns the two parts of a call such as os.Getuid(), or empty strings for any other node.
func callee(n ast.Node) (pkg, name string) {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return "", ""
	}
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}
	qualifier, ok := selector.X.(*ast.Ident)
	if !ok {
		return "", ""
	}
	return qualifier.Name, selector.Sel.Name
}
