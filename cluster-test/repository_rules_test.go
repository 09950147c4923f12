// Package clustertest holds the integration tests, which run complete nodes, many of them in one process, and put them
// through failure scenarios. repository_rules_test.go enforces the repository rules: allowed imports, which packages may use each
// library, and maximum file length.
package clustertest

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
const repoRoot = ".."

func loadRepository(t *testing.T) repository {
	t.Helper()
	h := repository{fset: token.NewFileSet()}
	err := filepath.WalkDir(repoRoot, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		if entry.IsDir() && path != repoRoot && (name == "testdata" || name == "bin" || name == "run" && filepath.Dir(path) == repoRoot || name[0] == '.') {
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
	if err != nil {
		t.Fatal(err)
	}
	if len(h.files) < 50 {
		t.Fatalf("only %d Go files found", len(h.files))
	}
	return h
}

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
		"package comments":        checkPackageComments,
		"doc comments":            checkExportedDocComments,
		"file length":             checkFileLength,
		"function length":         checkFunctionLength,
		"no sleep in tests":       checkNoSleepInTests,
		"no direct skips":         checkNoDirectSkips,
		"no global state":         checkNoGlobalState,
		"case is folded as ASCII": checkASCIICaseFolding,
		"no retired words":        checkNoRetiredWords,
		"no init functions":       checkNoInitFunctions,
		"no unfinished markers":   checkNoUnfinishedMarkers,
		"no module replacements":  checkNoModuleReplacements,
		"top-level entries":       checkTopLevelEntries,
		"file names in doc.go":    checkDocFileReferences,
	} {
		t.Run(name, func(t *testing.T) { rule(t, h) })
	}
}

// packageLayers returns the layer of each package. A package may import only lower layers. Every new package must be
// assigned one here.
func packageLayers() map[string]int {
	return map[string]int{
		"internal/ascii": -2, "internal/jsonescape": -2, "internal/suggest": -1, "internal/testtier": -2, "internal/errno": -1, "internal/confine": -1, "internal/runas": -1, "internal/durable": -1, "lb/epoll": -1, "lb/yield": -1, "lb/statuszone": -1, "lb/stats": -1, "lb/preread": -1,
		"config": 0, "discovery/dnstest": 0, "lb/listen": 0, "internal/errorlog": 0, "lb/wire": 0,
		"config/reference": 1, "config/reference/generate": 2,
		"node/bundle": 1, "node/fdpass": 0, "node/pidfile": 0, "node/transport": 1, "gossip": 1, "lb/variable": 1, "lb/cache/store": 1, "lb/tlsconfig": 1, "lb/upstream": 1, "lb/limit/zone": 1, "discovery": 1, "discovery/zone": 1, "node/vip": 1,
		"internal/task": -2, "internal/fifo": -2,
		"internal/proportion": -1, "lb/canary": 0, "node/feature/release": 9, "node/feature/outlier": 9,
		"lb/filecache": 0, "lb/mp4": 0, "lb/jwt": 1, "lb/htpasswd": 1, "lb/datagram": 1, "lb/quicserver": 1,
		"lb/client": 2, "lb/accesslog": 2,
		"lb/keyval": 2, "node/history": 2, "node/privsep": 2,
		"consensus/state": 1, "consensus": 2, "node/feature/backup": 3, "node/feature/certs": 3, "node/store": 2, "node/feature/acme": 9, "node/store/storetest": 3,
		"lb/request":   3,
		"node/cluster": 3, "node/statesync/overlay": 3, "node/statesync": 9,
		"lb/http1": 4, "lb/http2": 4, "lb/http3": 4, "lb/multiplex": 4, "lb/route": 4, "lb/access": 4, "lb/limit": 4, "lb/cache": 4, "lb/static": 4,
		"lb/connpool": 5, "lb/otel": 5, "lb/filter": 5, "lb/cgi": 5, "lb/fastcgi": 1, "lb/uwsgi": 1, "lb/scgi": 1,
		"lb/proxy": 6, "lb/health": 6, "lb/site": 6,
		"lb/httpserver": 7, "lb/stream": 7,
		"lb":            8,
		"api/dashboard": 0, "cmd/package/linux": 0,
		"lb/lbtest": 9, "node/admin": 10,
		"node/feature/rollout": 11, "api": 12, "node/control": 12, "node/replica": 12,
		"node/upgrade":       13,
		"node/feature/purge": 4, "node/setup": 5,
		"node":     14,
		"cmd/weir": 15, "cmd/package": 15, "cmd/entrypoint": 15, "cluster-test": 15,
	}
}

// importAllowlists lists the only internal imports of packages that are more restricted than their layer.
func importAllowlists() map[string][]string {
	return map[string][]string{
		"lb/upstream": {"config"},
		"lb/client":   {"lb/tlsconfig", "lb/listen", "lb/wire"}, // and therefore no HTTP
		"lb/http1":    {"lb/request", "lb/variable"},
		"lb/http3":    {"lb/multiplex", "lb/request", "lb/wire"},
		"lb/http2":    {"lb/multiplex", "lb/request", "lb/variable", "lb/wire"},
		"consensus":   {"config", "consensus/state", "internal/durable"},
		"discovery":   {"config"},

		"consensus/state": {"config", "internal/durable"},
	}
}

// independentPackages lists groups of packages that must not import each other.
func independentPackages() [][]string {
	return [][]string{
		{"lb/access", "lb/limit", "lb/cache", "lb/proxy"},
		{"lb/httpserver", "lb/connpool"},
		{"lb/httpserver", "lb/proxy"},
		{"lb/httpserver", "lb/health"},
		{"gossip", "consensus", "discovery"},
	}
}

// isSupportPackage reports whether dir exists only for examples, tests or benchmarks. Production code must not import
// it.
func isSupportPackage(dir string) bool {
	return strings.HasPrefix(dir, "examples/") || strings.HasPrefix(dir, "cluster-test/") || strings.HasPrefix(dir, "internal/testing/")
}

func checkImportLayers(t *testing.T, h repository) {
	levels := packageLayers()
	for _, s := range h.files {
		if s.test {
			continue
		}
		from, known := levels[s.dir]
		if !known && !isSupportPackage(s.dir) {
			t.Errorf("%s: package %s has no level in repository_rules_test.go", s.path, s.dir)
			continue
		}
		for _, path := range s.imports() {
			to, ours := strings.CutPrefix(path, module)
			if !ours {
				continue
			}
			if reason := importViolation(s.dir, to, from, levels); reason != "" {
				t.Errorf("%s imports %s: %s", s.path, to, reason)
			}
		}
	}
}

// importViolation returns why dir may not import to, or "" if it may.
func importViolation(dir, to string, from int, levels map[string]int) string {
	cluster := []string{"gossip", "consensus", "consensus/state", "discovery", "discovery/dnstest", "api", "node"}
	allowed, limited := importAllowlists()[dir]
	switch {
	case isSupportPackage(dir), isSupportPackage(to) && dir == "lb/lbtest": // lbtest is test support too
		return ""
	case isSupportPackage(to):
		return "it is only for examples and tests"
	case levels[to] > from, levels[to] == from && !slices.Contains(allowed, to):
		return "only lower layers may be imported"
	case limited && !slices.Contains(allowed, to) && to != "internal/ascii" && to != "internal/task":
		return "it may import only " + strings.Join(allowed, ", ")
	case (dir == "lb" || strings.HasPrefix(dir, "lb/")) && slices.Contains(cluster, to):
		return "lb must not depend on cluster packages"
	}
	for _, group := range independentPackages() {
		if slices.Contains(group, dir) && slices.Contains(group, to) {
			return "these packages must be independent"
		}
	}
	return ""
}

func checkLibraryUsers(t *testing.T, h repository) {
	homes := map[string][]string{
		"github.com/hashicorp/memberlist":          {"gossip"},
		"github.com/hashicorp/raft":                {"consensus"},
		"github.com/hashicorp/raft-boltdb":         {"consensus"},
		"github.com/hashicorp/go-hclog":            {"consensus"},
		"go.etcd.io/bbolt":                         {"consensus"},
		"github.com/anishathalye/porcupine":        {"consensus", "cluster-test"},
		"github.com/mholt/acmez/v3":                {"node/feature/acme"},
		"github.com/rogpeppe/go-internal":          {"node/bundle"},
		"github.com/miekg/dns":                     {"node/feature/acme", "cluster-test", "discovery", "discovery/dnstest", "discovery/zone"},
		"golang.org/x/net/http2":                   {"lb/http2", "cluster-test/bench"},
		"github.com/pires/go-proxyproto":           {"lb/listen"},
		"github.com/quic-go/quic-go":               {"lb/quicserver", "lb/http3", "lb/httpserver", "lb/lbtest", "lb", "cluster-test", "cluster-test/bench", "cluster-test/compare"},
		"github.com/quic-go/qpack":                 {"lb/http3", "lb/lbtest", "cluster-test/bench"},
		"golang.org/x/net/publicsuffix":            {"config"},
		"golang.org/x/net/ipv4":                    {"lb/quicserver"},
		"github.com/dlclark/regexp2":               {"lb/variable"},
		"github.com/lestrrat-go/strftime":          {"lb/request"},
		"golang.org/x/crypto":                      {"lb/tlsconfig", "lb/upstream", "lb/htpasswd", "lb/preread", "cluster-test"},
		"golang.org/x/sys":                         {"internal/fifo", "lb/listen", "lb/datagram", "lb/quicserver", "lb/yield", "lb/wire", "lb/static", "lb/filecache", "lb/cache/store", "node/vip", "node/privsep", "node/upgrade", "cluster-test/network"},
		"github.com/klauspost/compress":            {"lb/filter", "lb/lbtest"},
		"github.com/andybalholm/brotli":            {"lb/filter", "lb/lbtest"},
		"github.com/youmark/pkcs8":                 {"lb/tlsconfig"},
		"github.com/GehirnInc/crypt":               {"lb/htpasswd"},
		"github.com/go-crypt/x":                    {"lb/htpasswd"},
		"github.com/go-jose/go-jose/v4":            {"lb/jwt"},
		"github.com/hashicorp/go-sockaddr":         {"gossip"},
		"github.com/hashicorp/go-msgpack/v2":       {"consensus"},
		"github.com/prometheus/client_golang":      {"api", "cluster-test"},
		"github.com/prometheus/common":             {"api", "cluster-test"},
		"github.com/prometheus/prometheus":         {"cluster-test"},
		"go.yaml.in/yaml/v2":                       {"cluster-test"},
		"github.com/getkin/kin-openapi":            {"cluster-test"},
		"google.golang.org/grpc":                   {"cluster-test", "lb/otel"},
		"go.opentelemetry.io/proto/otlp":           {"lb/otel"},
		"github.com/chromedp/chromedp":             {"cluster-test"},
		"github.com/nginxinc/nginx-plus-go-client": {"cluster-test"},
		"github.com/oschwald/maxminddb-golang/v2":  {"lb/variable"},
		"google.golang.org/genproto":               {"lb/otel"},
		"google.golang.org/protobuf":               {"lb/otel"},
		"github.com/dunglas/httpsfv":               {"lb/cache"},
		"github.com/maxmind/mmdbwriter":            {"lb"},
		"github.com/vishvananda/netlink":           {"node/vip"},
		"github.com/mdlayher/ndp":                  {"node/vip"},
		"golang.org/x/text":                        {"lb/variable"},
		"golang.org/x/term":                        {"cmd/weir"},
	}
	for _, s := range h.files {
		for _, path := range s.imports() {
			for library, dirs := range homes {
				if (path == library || strings.HasPrefix(path, library+"/")) && !slices.Contains(dirs, s.dir) {
					t.Errorf("%s imports %s, which only %s may import", s.path, path, strings.Join(dirs, ", "))
				}
			}
			first, _, _ := strings.Cut(path, "/")
			if strings.Contains(first, ".") && !strings.HasPrefix(path, module) && !slices.ContainsFunc(keys(homes), func(library string) bool {
				return path == library || strings.HasPrefix(path, library+"/")
			}) {
				t.Errorf("%s imports %s, which is not listed in repository_rules_test.go", s.path, path)
			}
		}
	}
}

func keys(m map[string][]string) []string {
	var all []string
	for key := range m {
		all = append(all, key)
	}
	return all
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
			if n := h.fset.Position(f.End()).Line - h.line(f) + 1; n > limit && !(s.test && strings.HasPrefix(f.Name.Name, "Test")) {
				t.Errorf("%s:%d: %s has %d lines, more than %d", s.path, h.line(f), f.Name.Name, n, limit)
			}
			if n := f.Type.Params.NumFields(); n > 5 && !s.test {
				t.Errorf("%s:%d: %s has %d parameters: use an options struct", s.path, h.line(f), f.Name.Name, n)
			}
		}
	}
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
		if !s.test || s.dir == "internal/testing/program" {
			continue
		}
		for _, line := range h.calls(s, "exec", "LookPath") {
			t.Errorf("%s:%d: use program.Require to find programs", s.path, line)
		}
		for _, line := range slices.Concat(h.calls(s, "t", "Skip", "Skipf", "SkipNow"), h.calls(s, "tb", "Skip", "Skipf", "SkipNow"), h.calls(s, "b", "Skip", "Skipf", "SkipNow")) {
			t.Errorf("%s:%d: skip tests only through package program or testtier", s.path, line)
		}
	}
}

// checkASCIICaseFolding forbids Unicode case folding and white space rules for configuration and protocol text.
func checkASCIICaseFolding(t *testing.T, h repository) {
	for _, s := range h.files {
		top, _, _ := strings.Cut(s.dir, "/")
		if s.test || !slices.Contains([]string{"config", "lb", "discovery"}, top) || slices.Contains([]string{"internal/errno", "lb/lbtest", "discovery/dnstest"}, s.dir) {
			continue
		}
		for _, line := range slices.Concat(h.calls(s, "strings", "ToLower", "ToUpper", "EqualFold", "TrimSpace", "Fields"), h.calls(s, "bytes", "ToLower", "ToUpper", "EqualFold", "TrimSpace")) {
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
		"go.mod", "go.sum", "go.work", "go.work.sum", "Makefile", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "GLOSSARY.md", "SECURITY.md", "LICENSE", ".ci", ".git", ".gitignore",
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
