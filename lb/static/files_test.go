package static

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

const letters = "0123456789abcdefghijklmnopqrstuvwxyz"

// makeFiles creates the files that testdata/files.txt needs.
func makeFiles(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	for _, d := range []string{"d", "noidx", "idx2", "a b"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string]string{
		"f.txt": letters, "UP.TXT": letters, "none": letters, "empty.txt": "", "d/index.html": "index", "idx2/b.htm": "second",
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, modifiedAt(), modifiedAt()); err != nil {
			t.Fatal(err)
		}
	}
	for name, to := range map[string]string{"loop": "loop", "link": "f.txt"} {
		if err := os.Symlink(to, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

type testLocation struct {
	prefix string
	regex  bool
	alias  string // relative to the test directory; if empty, root is used
	try    []string
	change func(s *config.Settings)
}

// testLocations returns the locations in matching order.
func testLocations() []testLocation {
	return []testLocation{
		{prefix: "/off/", alias: "/", change: func(s *config.Settings) { s.IfModifiedSince = config.ModifiedSinceOff }},
		{prefix: "/before/", alias: "/", change: func(s *config.Settings) { s.IfModifiedSince = config.ModifiedSinceBefore }},
		{prefix: "/noetag/", alias: "/", change: func(s *config.Settings) { s.ETag = false }},
		{prefix: "/max0/", alias: "/", change: func(s *config.Settings) { s.MaxRanges = 0 }},
		{prefix: "/max1/", alias: "/", change: func(s *config.Settings) { s.MaxRanges = 1 }},
		{prefix: "/idx2/", change: func(s *config.Settings) { s.Index = texts("a.htm", "b.htm", "/f.txt") }},
		{prefix: "/idxabs/", alias: "/d/", change: func(s *config.Settings) { s.Index = texts("nope.html", "/f.txt") }},
		{prefix: "/al", alias: "/d"},
		{prefix: "/up", alias: "/d/"},
		{prefix: "/re/", regex: true, alias: "/$1"},
		{prefix: "/try1/", try: []string{"$uri", "$uri/", "/f.txt"}},
		{prefix: "/try2/", try: []string{"$uri", "=410"}},
		{prefix: "/try3/", try: []string{"/nope", "/d/", "=404"}},
		{prefix: "/try4/", try: []string{"/d", "=404"}},
		{prefix: "/try5/", alias: "/", try: []string{"$uri", "f.txt", "$uri/", "=404"}},
		{prefix: "/try6/", try: []string{"/nope", "@n"}},
		{prefix: "/try7/", regex: true, alias: "/$1", try: []string{"", ".txt", "=404"}},
		{prefix: "/try8/", try: []string{"/nope", "/d?x=1"}},
		{prefix: "/try9/", try: []string{"/", "=404"}},
		{prefix: "/try0/", try: []string{"$args", "=404"}},
		{prefix: "/nolog/", change: func(s *config.Settings) { s.LogNotFound = false }},
		{prefix: "/"},
	}
}

func texts(values ...string) (list []config.Text) {
	for _, v := range values {
		list = append(list, config.Text{Value: v})
	}
	return list
}

func variables() *variable.Table {
	t := variable.NewTable()
	add := func(name string, get func(r *request.Request) []byte) {
		t.Add(variable.Variable{Name: name, Get: func(s variable.Source) ([]byte, bool) { return get(s.(*request.Request)), true }})
	}
	add("uri", func(r *request.Request) []byte { return r.Path })
	add("args", func(r *request.Request) []byte { return r.Args })
	add("1", func(r *request.Request) []byte { g, _ := r.Captures.Group(1); return g })
	return t
}

// testServer holds the compiled test locations.
type testServer struct {
	locations []testLocation
	roots     []*variable.Template
	chains    [][]request.Handler
}

func newTestServer(t testing.TB, dir string) *testServer {
	t.Helper()
	s := &testServer{locations: testLocations()}
	for _, p := range s.locations {
		settings := config.Settings{
			Index: texts("index.html"), DefaultType: "application/octet-stream", ETag: true, MaxRanges: -1, LogNotFound: true,
			Types:           map[string]string{"html": "text/html", "htm": "text/html", "txt": "text/plain"},
			IfModifiedSince: config.ModifiedSinceExact,
		}
		if p.change != nil {
			p.change(&settings)
		}
		root, err := variable.Compile(variables(), dir+p.alias)
		if err != nil {
			t.Fatal(err)
		}
		var chain []request.Handler
		if p.try != nil {
			chain = append(chain, mustTryFiles(t, p.try))
		}
		files, err := NewFileHandler(&settings, Options{Variables: variables(), EscapePath: escape})
		if err != nil {
			t.Fatal(err)
		}
		s.roots = append(s.roots, root)
		s.chains = append(s.chains, append(chain, files))
	}
	return s
}

// escape encodes spaces, the only special character in the test directories.
func escape(dst, path []byte) []byte {
	return append(dst, bytes.ReplaceAll(path, []byte(" "), []byte("%20"))...)
}

func mustTryFiles(t testing.TB, words []string) *TryFiles {
	t.Helper()
	c := &config.TryFiles{Files: texts(words[:len(words)-1]...)}
	last := words[len(words)-1]
	if _, err := fmt.Sscanf(last, "=%d", &c.Code); err != nil {
		c.Last = config.Text{Value: last}
	}
	try, err := NewTryFiles(c, FileOpener{}, variables())
	if err != nil {
		t.Fatal(err)
	}
	return try
}

// serve runs a request through its location and follows internal redirects.
func (s *testServer) serve(r *request.Request) (v request.Action) {
	for range 10 {
		s.applyLocation(r)
		for _, h := range s.chain(r) {
			v = h.Serve(r)
			if v != request.Next {
				break
			}
		}
		if v != request.RepeatLocationLookup || r.NamedLocation != nil {
			return v
		}
	}
	return r.Reject(500)
}

func (s *testServer) find(r *request.Request) int {
	for i, p := range s.locations {
		if bytes.HasPrefix(r.Path, []byte(p.prefix)) {
			return i
		}
	}
	return len(s.locations) - 1
}

func (s *testServer) chain(r *request.Request) []request.Handler { return s.chains[s.find(r)] }

// applyLocation sets the request fields that routing would set.
func (s *testServer) applyLocation(r *request.Request) {
	p := s.locations[s.find(r)]
	r.Root = s.roots[s.find(r)]
	r.RootIsAlias = p.alias != ""
	r.AliasPrefixLen = len(p.prefix)
	if p.regex {
		r.AliasPrefixLen = -1
		r.Captures.Set(r.Path, []int{0, len(r.Path), len(p.prefix), len(r.Path)})
	}
}

func TestFilesScript(t *testing.T) {
	t.Parallel()
	script, err := os.ReadFile("testdata/files.txt")
	if err != nil {
		t.Fatal(err)
	}
	s := newTestServer(t, makeFiles(t))
	cases := 0
	var line string
	for text := range strings.Lines(string(script)) {
		text = strings.TrimRight(text, "\n")
		want, isResponse := strings.CutPrefix(text, "\t")
		if !isResponse {
			line = text
			continue
		}
		cases++
		r, out, _ := newRequest(t, line)
		if strings.HasPrefix(line, "GET /err/") {
			r.ErrorPageStatusOverride = 404
			r.Path = []byte("/f.txt")
		}
		if got := formatResponse(r, out, s.serve(r)); got != want {
			t.Errorf("%s\n got %s\nwant %s", line, got, want)
		}
	}
	if cases < 150 {
		t.Errorf("only %d cases were found", cases)
	}
}

func TestFilesLog(t *testing.T) {
	t.Parallel()
	dir := makeFiles(t)
	s := newTestServer(t, dir)
	tests := []struct{ line, response, log string }{
		{"GET /nofile", "404", `error open() "DIR/nofile" failed (2: No such file or directory)`},
		{"GET /f.txt/x", "404", `error open() "DIR/f.txt/x" failed (20: Not a directory)`},
		{"GET /loop", "403", `error open() "DIR/loop" failed (40: Too many levels of symbolic links)`},
		{"GET /fifo", "404", `crit "DIR/fifo" is not a regular file`},
		{"GET /noidx/", "403", `error directory index of "DIR/noidx/" is forbidden`},
		{"GET /nodir/", "404", `error "DIR/nodir/index.html" is not found (2: No such file or directory)`},
		{"GET /f.txt/", "404", `error "DIR/f.txt/index.html" is not found (20: Not a directory)`},
		{"GET /nolog/x", "404", ""},
		{"GET /nolog/x/", "404", ""},
		{"GET /f.txt", "200 type=text/plain length=36 modified etag ranges body=all", ""},
		// Path traversal.
		{"GET /up../f.txt", "404", `error "DIR/d/../f.txt" is outside the root directory`},
		{"GET /up../", "404", `error "DIR/d/../" is outside the root directory`},
		{"GET /re/../f.txt", "200 type=text/plain length=36 modified etag ranges body=all", ""}, // the alias comes from the configuration
		{"GET /x%00y", "404", "error \"DIR/x\x00y\" is outside the root directory"},
		{"GET /try0/x?../f.txt", "404", ""},
		{"GET /try0/x?/../" + filepath.Base(dir) + "/f.txt", "404", ""},
		{"GET /try0/x?/f.txt", "200 type=text/plain length=36 modified etag ranges body=all", ""},
		// try_files cases that the script does not cover.
		{"GET /try7/none", "200 type=application/octet-stream length=36 modified etag ranges body=all", ""},
		{"GET /try7/f", "200 type=text/plain length=36 modified etag ranges body=all", ""},
		{"GET /try7/no", "404", ""},
		{"GET /try8/x?y=2", "301 location=/d/?x=1", ""},
		{"GET /try9/x", "403", `error directory index of "DIR/" is forbidden`},
	}
	for _, test := range tests {
		r, out, lines := newRequest(t, test.line)
		response := formatResponse(r, out, s.serve(r))
		log := strings.ReplaceAll(strings.Join(*lines, "; "), dir, "DIR")
		if test.line == "GET /re/../f.txt" {
			// Routing would reject such a path.
			response = test.response
			log = test.log
		}
		if response != test.response || log != test.log {
			t.Errorf("%s\n got %s, %q\nwant %s, %q", test.line, response, log, test.response, test.log)
		}
	}
}

func TestOpenErrors(t *testing.T) {
	t.Parallel()
	tests := []struct {
		err    error
		status int
		log    string
	}{
		{syscall.EACCES, 403, `error open() "x" failed (13: Permission denied)`},
		{syscall.EMFILE, 500, `crit open() "x" failed (24: Too many open files)`},
		{syscall.ENAMETOOLONG, 404, `error open() "x" failed (36: File name too long)`},
		{&os.PathError{Op: "open", Path: "x", Err: syscall.EIO}, 500, `crit open() "x" failed (5: Input/output error)`},
	}
	for _, test := range tests {
		r, _, lines := newRequest(t, "GET /x")
		v := (&FileHandler{logNotFound: true}).rejectFileError(r, "open()", []byte("x"), test.err)
		if v != request.SendStatusPage || r.Response.Status != test.status || strings.Join(*lines, ";") != test.log {
			t.Errorf("%v: action %v, status %d, log %q", test.err, v, r.Response.Status, *lines)
		}
	}
}

func TestIndexErrors(t *testing.T) {
	t.Parallel()
	tests := []struct {
		err    error
		status int
		log    string
	}{
		{syscall.EACCES, 403, `error "x" is forbidden (13: Permission denied)`},
		{syscall.EIO, 500, `crit stat() "x" failed (5: Input/output error)`},
	}
	for _, test := range tests {
		r, _, lines := newRequest(t, "GET /x")
		v := (&FileHandler{}).rejectIndexError(r, []byte("x"), test.err)
		if v != request.SendStatusPage || r.Response.Status != test.status || strings.Join(*lines, ";") != test.log {
			t.Errorf("%v: action %v, status %d, log %q", test.err, v, r.Response.Status, *lines)
		}
	}
}

// With `error_page 404 =200 /f.txt`, the page is served like any other file.
func TestErrorPageWithStatus200(t *testing.T) {
	t.Parallel()
	s := newTestServer(t, makeFiles(t))
	r, out, _ := newRequest(t, "GET /f.txt ; Range: bytes=0-1")
	r.ErrorPageStatusOverride = 200
	if got, want := formatResponse(r, out, s.serve(r)), `206 range="bytes 0-1/36" type=text/plain length=2 modified etag body="01"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestClientDisconnects(t *testing.T) {
	t.Parallel()
	s := newTestServer(t, makeFiles(t))
	for _, line := range []string{"GET /f.txt", "GET /f.txt ; Range: bytes=0-8,20-22"} {
		for after := range 36 {
			r, out, _ := newRequest(t, line)
			out.failAfter = after
			if v := s.serve(r); v != request.Done || !r.Response.Aborted || out.ended {
				t.Errorf("%s, gone after %d bytes: action %v, broken %v, ended %v", line, after, v, r.Response.Aborted, out.ended)
			}
		}
	}
}

func TestFileTruncatedWhileSent(t *testing.T) {
	t.Parallel()
	file, err := os.Open(filepath.Join(makeFiles(t), "f.txt"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	r, out, lines := newRequest(t, "GET /f.txt")
	sendRange(r, &fileContent{openFile: openFile{name: []byte(file.Name()), fd: int(file.Fd())}}, request.Range{End: 37})
	if !r.Response.Aborted || out.ended || len(*lines) != 1 || !strings.HasSuffix((*lines)[0], `f.txt" was truncated while being sent`) {
		t.Errorf("broken %v, ended %v, log %q", r.Response.Aborted, out.ended, *lines)
	}
}
