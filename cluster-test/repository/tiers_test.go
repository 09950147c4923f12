package repository

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// checkTestMains requires testbuild.Main where a cached result could survive a change: in the packages that build programs, and in
// those of the module cluster-test, for which the go command does not track the files of the main module.
func checkTestMains(t *testing.T, h repository) {
	needsMain := map[string]bool{}
	hasMain := map[string]bool{}
	for _, s := range h.files {
		if !s.test {
			continue
		}
		if strings.HasPrefix(s.dir, "cluster-test/") || slices.Contains(s.imports(), module+"internal/testing/testbuild") {
			needsMain[s.dir] = true
		}
		if len(h.calls(s, "testbuild", "Main"))+len(h.calls(s, "harness", "Main")) > 0 {
			hasMain[s.dir] = true
		}
	}
	for dir := range needsMain {
		if !hasMain[dir] {
			t.Errorf("%s: call testbuild.Main or harness.Main from TestMain", dir)
		}
	}
}

// checkTimedTests requires that `make test-timed` finds each timed test, and that it runs alone.
func checkTimedTests(t *testing.T, h repository) {
	for _, s := range h.files {
		for _, d := range s.ast.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Body == nil {
				continue
			}
			for n := range ast.Preorder(f.Body) {
				if calleeName(n) != "testtier.Timed" {
					continue
				}
				if !strings.HasPrefix(f.Name.Name, "Test") || h.line(n) != h.line(f)+1 {
					t.Errorf("%s:%d: testtier.Timed must be the first line of a top-level test", s.path, h.line(n))
				}
				if slices.ContainsFunc(f.Body.List, isParallelCall) {
					t.Errorf("%s:%d: %s is timed, so it must not be parallel", s.path, h.line(f), f.Name.Name)
				}
			}
		}
	}
}

func isParallelCall(s ast.Stmt) bool {
	call, ok := s.(*ast.ExprStmt)
	return ok && calleeName(call.X) == "t.Parallel"
}

// checkRaceSuite requires that the tests which the Makefile lists for `make race-processes` exist.
func checkRaceSuite(t *testing.T, h repository) {
	checkListedTests(t, h, "RACE_SUITE", "cluster-test/e2e")
	checkListedTests(t, h, "RACE_SIMULATION", "cluster-test/simulation")
}

// checkListedTests requires each name in a variable of the Makefile to be a test below dir.
func checkListedTests(t *testing.T, h repository, variable, dir string) {
	text, err := os.ReadFile(filepath.Join(repoRoot, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, match := range regexp.MustCompile(`(?m)^`+variable+` .= (.*)`).FindAllStringSubmatch(string(text), -1) {
		names = append(names, strings.Fields(match[1])...)
	}
	if len(names) == 0 {
		t.Fatalf("the Makefile has no %s", variable)
	}
	for _, name := range names {
		hasTest := func(s sourceFile) bool {
			return strings.HasPrefix(s.dir, dir) && slices.Contains(s.lines, "func "+name+"(t *testing.T) {")
		}
		if !slices.ContainsFunc(h.files, hasTest) {
			t.Errorf("%s has %s, which is not a test in %s", variable, name, dir)
		}
	}
}
