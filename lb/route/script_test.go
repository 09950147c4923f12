package route_test

import (
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/variable"
)

// scriptCase is one case from testdata: a configuration, and requests with nginx's responses.
type scriptCase struct {
	title, http, server string
	requests            [][2]string
}

// readScripts reads a file of cases: "== title", then the sections "http:",
// "server:" and "requests:"; lines that begin with # are comments.
func readScripts(t *testing.T, name string) (cases []*scriptCase) {
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	var now *scriptCase
	section := ""
	for line := range strings.Lines(string(text)) {
		word := strings.TrimSpace(line)
		title, isTitle := strings.CutPrefix(word, "== ")
		switch {
		case isTitle:
			now = &scriptCase{title: title}
			cases = append(cases, now)
		case now == nil || strings.HasPrefix(line, "#"):
		case word == "http:" || word == "server:" || word == "requests:":
			section = word
		case section == "http:":
			now.http += line
		case section == "server:":
			now.server += line
		case word != "":
			target, want, _ := strings.Cut(word, " =>")
			now.requests = append(now.requests, [2]string{strings.TrimSpace(target), strings.TrimSpace(want)})
		}
	}
	return cases
}

func TestScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		for _, c := range readScripts(t, file) {
			t.Run(filepath.Base(file)+"/"+c.title, func(t *testing.T) {
				t.Parallel()
				s := compileServer(t, c.http, c.server)
				for _, r := range c.requests {
					if got := s.handle(t, r[0]); got != r[1] {
						t.Errorf("%s\n got %q\nwant %q", r[0], got, r[1])
					}
				}
			})
		}
	}
}

// testServer is a compiled server, assembled as in package lb.
type testServer struct {
	table     *variable.Table
	script    *route.Script
	locations *route.LocationTable[*testLocation]
}

type testLocation struct {
	conf   *config.Location
	script *route.Script
}

// loadConfig parses a configuration with the given http and server directives.
func loadConfig(t *testing.T, http, server string) *config.HTTP {
	t.Helper()
	text := "events {}\nhttp {\nupstream echo { server 127.0.0.1:1; } upstream echo2 { server 127.0.0.1:1; }\n" +
		http + "\nserver { listen 127.0.0.1:1; server_name example.com; port_in_redirect off;\n" + server + "}}\n"
	cfg, err := config.Load(config.Options{
		File:     "/weir.conf",
		ReadFile: func(string) ([]byte, error) { return []byte(text), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return cfg.HTTP
}

func compileServer(t *testing.T, http, server string) *testServer {
	t.Helper()
	conf := loadConfig(t, http, server)
	s := &testServer{table: variable.NewTable()}
	request.AddVariables(s.table, request.ProcessInfo{})
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var blocks []interface{ Compile(*variable.Table) error }
	for _, m := range conf.Maps {
		blocks = append(blocks, variable.NewMapping(s.table, m))
	}
	for _, g := range conf.Geos {
		blocks = append(blocks, variable.NewGeo(s.table, g))
	}
	for _, sc := range conf.SplitClients {
		blocks = append(blocks, variable.NewSplitClients(s.table, sc))
	}
	check(route.DeclareVariables(s.table, conf))
	for _, b := range blocks {
		check(b.Compile(s.table))
	}
	var err error
	s.script, err = route.CompileScript(s.table, conf.Servers[0].Rewrite)
	check(err)
	s.locations, err = route.CompileLocations(s.table, conf.Servers[0].Locations, func(l *config.Location) *testLocation {
		sc, err := route.CompileScript(s.table, l.Rewrite)
		check(err)
		return &testLocation{l, sc}
	})
	check(err)
	return s
}

// newRequest builds a request from a target and "Name:value" headers.
func newRequest(t *testing.T, slots int, target string, fields ...string) *request.Request {
	t.Helper()
	conn := &client.ConnInfo{
		Remote:     netip.MustParseAddrPort("127.0.0.1:40000"),
		Local:      netip.MustParseAddrPort("127.0.0.1:1"),
		RemoteText: []byte("127.0.0.1"),
	}
	r := &request.Request{}
	r.Reset(conn, slots)
	line := "GET " + target + " HTTP/1.1"
	r.Header.Reset([]byte(line + "\r\n"))
	r.RequestLine = request.Span{End: uint32(len(line))}
	r.Method = request.Span{End: 3}
	r.Target = request.Span{Off: 4, End: uint32(4 + len(target))}
	r.Version = request.HTTP11
	for _, f := range fields {
		name, value, _ := strings.Cut(f, ":")
		r.Header.Add([]byte(name), []byte(value))
	}
	path, args, _ := strings.Cut(target, "?")
	decoded, err := url.PathUnescape(path)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = []byte("example.com")
	r.ServerName = []byte("example.com")
	r.Path = []byte(decoded)
	r.Args = []byte(args)
	return r
}

// branchRecorder holds the index of the last `if` that was entered, or -1.
type branchRecorder int

// EnterIf implements route.IfBlockListener.
func (e *branchRecorder) EnterIf(branch int) { *e = branchRecorder(branch) }

// handle routes one request through the server and its locations.
func (s *testServer) handle(t *testing.T, line string) string {
	words := strings.Fields(line)
	r := newRequest(t, s.table.NumSlots(), words[0], words[1:]...)
	branch := branchRecorder(-1)
	o := s.script.Run(r, &branch)
	if o.Action == route.Respond {
		return formatResult(r, o)
	}
	for changes := 0; ; changes++ {
		if changes > route.MaxInternalRedirects {
			return "500"
		}
		hit := s.locations.Find(r.Path, r)
		if hit.SlashRedirect != nil {
			target := string(hit.SlashRedirect)
			if len(r.Args) > 0 {
				target += "?" + string(r.Args)
			}
			return formatResult(r, route.ScriptResult{Status: 301, Location: []byte(target)})
		}
		if !hit.Found {
			return "404"
		}
		branch = -1
		switch o := hit.Value.script.Run(r, &branch); o.Action {
		case route.Respond:
			return formatResult(r, o)
		case route.Continue:
			return describeContent(r, hit.Value, int(branch))
		}
	}
}

func formatResult(r *request.Request, o route.ScriptResult) string {
	base := route.AbsoluteRedirectOptions{Absolute: true, LocalAddr: r.Conn.Local, Host: r.Host, ServerName: r.ServerName}
	switch {
	case o.Location != nil:
		return fmt.Sprintf("%d %s", o.Status, route.AppendLocation(nil, &base, o.Location))
	case len(o.Body) > 0:
		return strings.TrimSpace(fmt.Sprintf("%d %s", o.Status, o.Body))
	}
	return fmt.Sprint(o.Status)
}

// describeContent returns which content handler and which settings apply.
func describeContent(r *request.Request, p *testLocation, branch int) string {
	conf := p.conf
	if branch >= 0 {
		conf = p.script.IfBlocks()[branch].Body
	}
	if conf.Proxy == nil {
		return "404"
	}
	in := "-"
	for _, h := range conf.AddHeaders {
		if h.Name == "X-In" {
			in = h.Value.Value
		}
	}
	uri := string(r.URI())
	if r.URIChanged {
		uri = string(route.AppendEscapedPath(nil, r.Path))
		if len(r.Args) > 0 {
			uri += "?" + string(r.Args)
		}
	}
	return fmt.Sprintf("proxy %s %s %s", conf.Proxy.Host, in, uri)
}
