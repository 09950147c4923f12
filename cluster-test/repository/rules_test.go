// Package repository holds the tests that only read the source tree: import layers, the users of each library, limits on the
// length of files and functions, vocabulary, and the structure of the docs. It imports almost nothing, so it builds quickly.
package repository

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/weir-lb/weir/"

// sourceFile is one Go file of the repository.
type sourceFile struct {
	path  string // slash-separated, relative to the repository root
	dir   string // the package directory
	test  bool
	lines []string
	ast   *ast.File
}

// repository holds all parsed Go files.
type repository struct {
	files []sourceFile
	fset  *token.FileSet
}

// repoRoot is the directory of go.mod.
const repoRoot = "../.."

func loadRepository(t *testing.T) repository {
	t.Helper()
	h, err := parsedRepository()
	if err != nil {
		t.Fatal(err)
	}
	if len(h.files) < 50 {
		t.Fatalf("only %d Go files found", len(h.files))
	}
	return h
}

var parsedRepository = sync.OnceValues(parseRepository)

func parseRepository() (repository, error) {
	h := repository{fset: token.NewFileSet()}
	err := filepath.WalkDir(repoRoot, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		if entry.IsDir() && path != repoRoot &&
			(name == "testdata" || name == "bin" || (name == "run" && filepath.Dir(path) == repoRoot) || name[0] == '.') {
			return filepath.SkipDir
		}
		if entry.IsDir() || !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(h.fset, path, text, parser.ParseComments)
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(repoRoot, path)
		if err != nil {
			return err
		}
		slash := filepath.ToSlash(relative)
		h.files = append(h.files, sourceFile{
			path: slash, dir: strings.TrimSuffix(slash, "/"+name), test: strings.HasSuffix(name, "_test.go"),
			lines: strings.Split(string(text), "\n"), ast: file,
		})
		return nil
	})
	return h, err
}

// harnessDir is the package of helpers that the integration tests share.
const harnessDir = "cluster-test/harness"

// isTestCode reports whether the rules for tests apply to the file.
func (s sourceFile) isTestCode() bool { return s.test || s.dir == harnessDir }

// imports returns the file's import paths.
func (s sourceFile) imports() []string {
	var paths []string
	for _, spec := range s.ast.Imports {
		if path, err := strconv.Unquote(spec.Path.Value); err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}

func (h repository) line(n ast.Node) int { return h.fset.Position(n.Pos()).Line }

// TestRepositoryRules runs each rule below as a subtest.
func TestRepositoryRules(t *testing.T) {
	t.Parallel()
	h := loadRepository(t)
	for name, rule := range map[string]func(*testing.T, repository){
		"import layers":           checkImportLayers,
		"library users":           checkLibraryUsers,
		"host boundary":           checkHostBoundary,
		"package comments":        checkPackageComments,
		"doc comments":            checkExportedDocComments,
		"file length":             checkFileLength,
		"function length":         checkFunctionLength,
		"line length":             checkStatements(longLines, "the line has over 160 columns; break it at about 140"),
		"if and switch headers":   checkStatements(headerSideEffects, "a header may only declare, with :=, what its condition tests"),
		"parallel assignments":    checkStatements(parallelAssignments, "assign these values on separate lines"),
		"mixed conditions":        checkStatements(mixedConditions, "put && within || in parentheses, or name the operands"),
		"no sleep in tests":       checkNoSleepInTests,
		"no direct skips":         checkNoDirectSkips,
		"no stale results":        checkTestMains,
		"make finds the tiers":    checkTierCalls,
		"no global state":         checkNoGlobalState,
		"case is folded as ASCII": checkASCIICaseFolding,
		"no retired words":        checkNoRetiredWords,
		"no init functions":       checkNoInitFunctions,
		"no unfinished markers":   checkNoUnfinishedMarkers,
		"no deprecated names":     checkNoDeprecatedNames,
		"no module replacements":  checkNoModuleReplacements,
		"top-level entries":       checkTopLevelEntries,
		"file names in doc.go":    checkDocFileReferences,
	} {
		t.Run(name, func(t *testing.T) { rule(t, h) })
	}
}

func checkPackageComments(t *testing.T, h repository) {
	comments := map[string]int{}
	for _, s := range h.files {
		name := s.ast.Name.Name
		if slices.Contains([]string{"util", "utils", "common", "helper", "helpers", "types", "manager"}, name) {
			t.Errorf("%s: %s is too generic for a package name", s.path, name)
		}
		if strings.HasSuffix(name, "_test") {
			continue
		}
		comments[s.dir] += 0
		if doc := s.ast.Doc; doc != nil {
			comments[s.dir]++
			first, _, _ := strings.Cut(doc.Text(), "\n")
			if !strings.HasPrefix(first, "Package "+name+" ") && !strings.HasPrefix(first, "Command "+filepath.Base(s.dir)+" ") {
				t.Errorf("%s: the package comment begins %q", s.path, first)
			}
		}
	}
	for dir, n := range comments {
		if n != 1 {
			t.Errorf("package %s has %d package comments, not one", dir, n)
		}
	}
}

func checkExportedDocComments(t *testing.T, h repository) {
	for _, s := range h.files {
		if s.test || s.ast.Name.Name == "main" {
			continue
		}
		for _, d := range s.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Name.IsExported() && exportedReceiver(d) && d.Doc == nil {
					t.Errorf("%s:%d: %s has no comment", s.path, h.line(d), d.Name.Name)
				}
			case *ast.GenDecl:
				h.checkSpecDocComments(t, s, d)
			}
		}
	}
}

func (h repository) checkSpecDocComments(t *testing.T, s sourceFile, d *ast.GenDecl) {
	for _, spec := range d.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			if spec.Name.IsExported() && spec.Doc == nil && d.Doc == nil && spec.Comment == nil {
				t.Errorf("%s:%d: type %s has no comment", s.path, h.line(spec), spec.Name.Name)
			}
		case *ast.ValueSpec:
			for _, name := range spec.Names {
				if name.IsExported() && spec.Doc == nil && d.Doc == nil && spec.Comment == nil {
					t.Errorf("%s:%d: %s has no comment", s.path, h.line(spec), name.Name)
				}
			}
		}
	}
}

// exportedReceiver reports whether d is a plain function or a method of an exported type.
func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}
	of := d.Recv.List[0].Type
	for {
		switch x := of.(type) {
		case *ast.StarExpr:
			of = x.X
		case *ast.IndexExpr:
			of = x.X
		case *ast.Ident:
			return x.IsExported()
		default:
			return true
		}
	}
}

func checkFileLength(t *testing.T, h repository) {
	for _, s := range h.files {
		if len(s.lines) > 700 {
			t.Errorf("%s has %d lines, more than 700: split it by responsibility", s.path, len(s.lines))
		}
	}
}

func checkFunctionLength(t *testing.T, h repository) {
	mainFlows := []string{"lb/httpserver/serve.go", "lb/proxy/fetch.go"}
	for _, s := range h.files {
		limit := 80
		if slices.Contains(mainFlows, s.path) {
			limit = 150
		}
		for _, d := range s.ast.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			isTest := s.test && strings.HasPrefix(f.Name.Name, "Test")
			if n := h.lineCount(f) - h.returnedTableLines(f); n > limit && !isTest {
				t.Errorf("%s:%d: %s has %d lines, more than %d", s.path, h.line(f), f.Name.Name, n, limit)
			}
			hasLibrarySignature := s.path == "consensus/snapshotstore.go" && f.Name.Name == "Create" // of raft.SnapshotStore
			if n := f.Type.Params.NumFields(); n > 5 && !s.test && !hasLibrarySignature {
				t.Errorf("%s:%d: %s has %d parameters: use an options struct", s.path, h.line(f), f.Name.Name, n)
			}
		}
	}
}

func (h repository) lineCount(n ast.Node) int { return h.fset.Position(n.End()).Line - h.line(n) + 1 }

// returnedTableLines returns the number of lines that the rows add to a slice or map literal that f returns at its end. They are data,
// and do not count toward the length of f.
func (h repository) returnedTableLines(f *ast.FuncDecl) int {
	if f.Body == nil || len(f.Body.List) == 0 {
		return 0
	}
	last, ok := f.Body.List[len(f.Body.List)-1].(*ast.ReturnStmt)
	if !ok {
		return 0
	}
	lines := 0
	ast.Inspect(last, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit:
			return false
		case *ast.CompositeLit:
			switch n.Type.(type) {
			case *ast.ArrayType, *ast.MapType:
				lines += h.lineCount(n) - 1
				return false
			}
		}
		return true
	})
	return lines
}

// calls returns the lines of a file that refer to pkg.name for any of names.
func (h repository) calls(s sourceFile, pkg string, names ...string) []int {
	var lines []int
	ast.Inspect(s.ast, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok && slices.Contains(names, sel.Sel.Name) {
			if x, ok := sel.X.(*ast.Ident); ok && (x.Name == pkg || pkg == "*") {
				lines = append(lines, h.line(sel))
			}
		}
		return true
	})
	return lines
}

func checkNoDirectSkips(t *testing.T, h repository) {
	for _, s := range h.files {
		if !s.isTestCode() || s.dir == "internal/testing/program" {
			continue
		}
		for _, line := range h.calls(s, "exec", "LookPath") {
			t.Errorf("%s:%d: use program.Require to find programs", s.path, line)
		}
		for _, line := range slices.Concat(h.calls(s, "t", "Skip", "Skipf", "SkipNow"),
			h.calls(s, "tb", "Skip", "Skipf", "SkipNow"), h.calls(s, "b", "Skip", "Skipf", "SkipNow")) {
			t.Errorf("%s:%d: skip tests only through package program or testtier", s.path, line)
		}
	}
}

// checkASCIICaseFolding forbids Unicode case folding and white space rules for configuration and protocol text.
func checkASCIICaseFolding(t *testing.T, h repository) {
	for _, s := range h.files {
		top, _, _ := strings.Cut(s.dir, "/")
		readsOtherText := matchesPackage([]string{"config/tools/...", "lb/internal/hostsfile", "lb/lbtest", "discovery/dnstest"}, s.dir)
		if s.test || !slices.Contains([]string{"config", "lb", "discovery"}, top) || readsOtherText {
			continue
		}
		for _, line := range slices.Concat(h.calls(s, "strings", "ToLower", "ToUpper", "EqualFold", "TrimSpace", "Fields"),
			h.calls(s, "bytes", "ToLower", "ToUpper", "EqualFold", "TrimSpace")) {
			t.Errorf("%s:%d: use package internal/ascii; strings and bytes decode UTF-8, and nginx compares bytes", s.path, line)
		}
	}
}

func checkNoInitFunctions(t *testing.T, h repository) {
	for _, s := range h.files {
		for _, d := range s.ast.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Name.Name == "init" && f.Recv == nil {
				t.Errorf("%s:%d: init functions are not allowed; call the setup explicitly", s.path, h.line(f))
			}
		}
	}
}

func checkNoUnfinishedMarkers(t *testing.T, h repository) {
	// The markers are split so that this file does not match.
	const missing = "not " + "implemented"
	marks := regexp.MustCompile(`\b(` + strings.Join([]string{"TO" + "DO", "FIX" + "ME", "X" + "XX", missing, "place" + "holder"}, "|") + `)\b`)
	for _, s := range h.files {
		for i, line := range s.lines {
			if s.dir == "config" || s.dir == "config/reference" { // there it is the state of a directive
				line = strings.ReplaceAll(line, missing, "")
			}
			if m := marks.FindString(line); m != "" {
				t.Errorf("%s:%d: %s is left over", s.path, i+1, m)
			}
		}
	}
}

// checkNoDeprecatedNames rejects the paragraph by which Go marks a name as deprecated. weir's packages are no API, so a name is changed
// together with its users.
func checkNoDeprecatedNames(t *testing.T, h repository) {
	for _, s := range h.files {
		for _, group := range s.ast.Comments {
			if strings.Contains("\n"+group.Text(), "\nDeprecated:") {
				t.Errorf("%s:%d: delete the deprecated name, and change its users", s.path, h.line(group))
			}
		}
	}
}

func checkNoModuleReplacements(t *testing.T, _ repository) {
	for _, file := range []string{"go.mod", "go.work", "cluster-test/go.mod"} {
		text, err := os.ReadFile(filepath.Join(repoRoot, file))
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if strings.HasPrefix(strings.TrimSpace(line), "replace") {
				t.Errorf("%s: %s", file, strings.TrimSpace(line))
			}
		}
	}
}

func checkTopLevelEntries(t *testing.T, _ repository) {
	known := []string{
		"node", "gossip", "consensus", "lb", "discovery", "cmd", "cluster-test", "vagrant", "config", "api", "docs", "examples", "internal",
		"go.mod", "go.sum", "go.work", "go.work.sum", "Makefile", "README.md", "CHANGELOG.md",
		"CONTRIBUTING.md", "GLOSSARY.md", "SECURITY.md", "LICENSE", ".ci", ".git", ".github", ".gitignore",
		"bin", "run", // created by make, not in git
	}
	entries, err := os.ReadDir(repoRoot)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if !slices.Contains(known, entry.Name()) {
			t.Errorf("%s is not an expected top-level entry", entry.Name())
		}
	}
}

// checkDocFileReferences checks that the files named in the walkthroughs in lb/doc.go and node/doc.go exist.
func checkDocFileReferences(t *testing.T, h repository) {
	for _, dir := range []string{"lb", "node"} {
		at := slices.IndexFunc(h.files, func(s sourceFile) bool { return s.path == dir+"/doc.go" })
		if at < 0 {
			t.Errorf("%s/doc.go is missing", dir)
			continue
		}
		names := regexp.MustCompile(`[a-z0-9_/]+\.go\b`).FindAllString(h.files[at].ast.Doc.Text(), -1)
		if len(names) == 0 {
			t.Errorf("%s/doc.go names no file", dir)
		}
		for _, name := range names {
			if !slices.ContainsFunc(h.files, func(s sourceFile) bool { return s.path == name || s.path == dir+"/"+name }) {
				t.Errorf("%s/doc.go names %s, which does not exist", dir, name)
			}
		}
	}
}
