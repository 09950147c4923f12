package traffic

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// wantTranscript is what every client implementation must report with its default settings.
const wantTranscript = `events: one, two
upload: 3000000 bytes
unread: 200
too large: 413
denied: 401
early: 200
left: true
cut off: true
again: 200`

// streamingApp is a backend that detects buffering. It sends the first event alone, and the second only after the
// client confirms the first.
type streamingApp struct {
	mu   sync.Mutex
	cues map[string]chan struct{} // by client name: it has seen the first event
	gone map[string]chan struct{} // by client name: it has disconnected
	mux  *http.ServeMux
}

func newStreamingApp() *streamingApp {
	s := &streamingApp{cues: map[string]chan struct{}{}, gone: map[string]chan struct{}{}, mux: http.NewServeMux()}
	s.mux.HandleFunc("/events/{name}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: one\n\n")
		_ = http.NewResponseController(w).Flush() // a disconnect is detected below
		select {
		case <-s.channelFor(s.cues, r):
			fmt.Fprint(w, "data: two\n\n")
		case <-r.Context().Done():
			close(s.channelFor(s.gone, r))
		}
	})
	s.mux.HandleFunc("/cue/{name}", func(_ http.ResponseWriter, r *http.Request) { close(s.channelFor(s.cues, r)) })
	s.mux.HandleFunc("/gone/{name}", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-s.channelFor(s.gone, r):
			fmt.Fprint(w, "true")
		case <-r.Context().Done():
		}
	})
	s.mux.HandleFunc("/upload", func(w http.ResponseWriter, r *http.Request) {
		n, err := io.Copy(io.Discard, r.Body)
		if err != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, n, " bytes")
	})
	s.mux.HandleFunc("/denied", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
	s.mux.HandleFunc("/early", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "without a look at the body") })
	cut := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "100")
		fmt.Fprint(w, "a part")
		_ = http.NewResponseController(w).Flush()
		if r.PathValue("name") != "" {
			select {
			case <-s.channelFor(s.cues, r):
			case <-r.Context().Done():
			}
		}
		panic(http.ErrAbortHandler)
	}
	s.mux.HandleFunc("/cut", cut)
	s.mux.HandleFunc("/cut/{name}", cut) // it waits until the client has seen the part
	return s
}

func (s *streamingApp) channelFor(m map[string]chan struct{}, r *http.Request) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := r.PathValue("name")
	if m[name] == nil {
		m[name] = make(chan struct{})
	}
	return m[name]
}

// startStreamingSite runs weir in front of a streamingApp, with and without TLS.
func startStreamingSite(t *testing.T) (plain, secure string) {
	t.Helper()
	server := httptest.NewServer(newStreamingApp().mux)
	t.Cleanup(server.Close)
	dir := t.TempDir()
	plain = harness.FreeAddress(t)
	secure = harness.FreeAddress(t)
	harness.WriteGuideCert(t, dir)
	startWith(t, dir, plain, fmt.Sprintf(`error_log error.log info; pid weir.pid; events {} http { access_log access.log; client_max_body_size 10m;
		server { listen %s; listen %s ssl; http2 on; ssl_certificate guide.crt; ssl_certificate_key guide.key;
			location / { proxy_pass %s; }
			location /straight/ { proxy_pass %[3]s/; proxy_request_buffering off; }
			location /limited { client_max_body_size 1k; proxy_pass %[3]s; }
			location /unread { return 200 "unread"; } } }`, plain, secure, server.URL))
	return "http://" + plain, "https://" + secure
}

// TestClients runs many HTTP clients with their defaults through streamed responses, large uploads that are read or
// ignored, disconnects and errors.
func TestClients(t *testing.T) {
	t.Parallel()
	plain, secure := startStreamingSite(t)
	body := filepath.Join(t.TempDir(), "body")
	if err := os.WriteFile(body, make([]byte, 3_000_000), 0o644); err != nil {
		t.Fatal(err)
	}
	script := filepath.Join("testdata", "visits.js")
	for name, visit := range map[string]func(t *testing.T) string{
		"curl":         func(t *testing.T) string { return (&curl{t, plain, "curl", body, nil}).transcript() },
		"curl, HTTP/2": func(t *testing.T) string { return (&curl{t, secure, "curl2", body, []string{"--http2"}}).transcript() },
		"Go":           func(t *testing.T) string { return (&goClient{t, plain, "go", &http.Client{}}).transcript() },
		"Go, HTTP/2": func(t *testing.T) string {
			way := http.DefaultTransport.(*http.Transport).Clone()
			way.TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
			return (&goClient{t, secure, "go2", &http.Client{Transport: way}}).transcript()
		},
		"Node.js, http":  func(t *testing.T) string { return output(t, "node", script, plain, "http") },
		"Node.js, fetch": func(t *testing.T) string { return output(t, "node", script, plain, "fetch") },
		"Chromium": func(t *testing.T) string {
			testtier.Slow(t)
			b := startBrowser(t)
			b.open(secure + "/unread")
			text, err := os.ReadFile(script)
			if err != nil {
				t.Fatal(err)
			}
			return b.eval(string(text) + "; visitAll(location.origin, 'page')")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := strings.TrimSpace(visit(t)); got != wantTranscript {
				t.Errorf("it saw\n%s\nwant\n%s", got, wantTranscript)
			}
		})
	}
}

// goClient runs the checks with net/http.
type goClient struct {
	t      *testing.T
	origin string
	name   string
	http   *http.Client
}

func (c *goClient) send(ctx context.Context, method, path string, size int) *http.Response {
	c.t.Helper()
	req, err := http.NewRequestWithContext(ctx, method, c.origin+path, bytes.NewReader(make([]byte, size)))
	if err != nil {
		c.t.Fatal(err)
	}
	res, err := c.http.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	return res
}

// read returns the response body, with "!" appended if it was truncated.
func (c *goClient) read(res *http.Response) string {
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return string(text) + "!"
	}
	return string(text)
}

func (c *goClient) transcript() string {
	ctx := timeoutContext(c.t)
	report := &strings.Builder{}
	events := c.send(ctx, "GET", "/events/"+c.name, 0)
	lines := bufio.NewReader(events.Body)
	first, err := lines.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	c.read(c.send(ctx, "GET", "/cue/"+c.name, 0))
	rest, err := io.ReadAll(lines)
	if err != nil {
		c.t.Fatal(err)
	}
	fmt.Fprintf(report, "events: %s, %s\n", strings.TrimSpace(first[6:]), strings.TrimSpace(string(rest[7:])))
	fmt.Fprintf(report, "upload: %s\n", c.read(c.send(ctx, "POST", "/upload", 3_000_000)))
	for _, p := range [][2]string{{"unread", "/unread"}, {"too large", "/limited"}, {"denied", "/straight/denied"}, {"early", "/straight/early"}} {
		res := c.send(ctx, "POST", p[1], 3_000_000)
		c.read(res)
		fmt.Fprintf(report, "%s: %d\n", p[0], res.StatusCode)
	}
	short, leave := context.WithCancel(ctx)
	events = c.send(short, "GET", "/events/"+c.name+"-leaves", 0)
	if _, err := io.ReadFull(events.Body, make([]byte, 5)); err != nil {
		c.t.Fatal(err)
	}
	leave()
	fmt.Fprintf(report, "left: %s\n", c.read(c.send(ctx, "GET", "/gone/"+c.name+"-leaves", 0)))
	fmt.Fprintf(report, "cut off: %v\n", c.read(c.send(ctx, "GET", "/cut", 0)) == "a part!")
	fmt.Fprintf(report, "again: %d", c.send(ctx, "GET", "/unread", 0).StatusCode)
	return report.String()
}

// curl runs the checks with one curl process per request.
type curl struct {
	t      *testing.T
	origin string
	name   string
	body   string
	args   []string
}

func (c *curl) command(ctx context.Context, path string, args ...string) *exec.Cmd {
	args = append(append([]string{"-sSkN", c.origin + path}, c.args...), args...)
	return exec.CommandContext(ctx, program.Require(c.t, "curl"), args...)
}

func (c *curl) run(path string, args ...string) string {
	c.t.Helper()
	out, err := c.command(timeoutContext(c.t), path, args...).Output()
	if err != nil {
		c.t.Errorf("curl %s: %v", path, err)
	}
	return string(out)
}

// start starts curl and returns its output.
func (c *curl) start(ctx context.Context, path string) (*exec.Cmd, io.Reader) {
	c.t.Helper()
	cmd := c.command(ctx, path)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return cmd, out
}

// events starts reading an event stream and returns its first event.
func (c *curl) events(ctx context.Context, name string) (first string, rest *bufio.Reader, end func() error) {
	c.t.Helper()
	cmd, out := c.start(ctx, "/events/"+name)
	rest = bufio.NewReader(out)
	first, err := rest.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.TrimSpace(first[6:]), rest, cmd.Wait
}

// seesCutOff reports whether curl prints the part of a response, and then fails. The backend waits for the first before it aborts,
// because curl may discard data that arrives together with the reset of its HTTP/2 stream.
func (c *curl) seesCutOff() bool {
	c.t.Helper()
	cmd, out := c.start(timeoutContext(c.t), "/cut/"+c.name+"-cut")
	part := make([]byte, len("a part"))
	_, partErr := io.ReadFull(out, part)
	c.run("/cue/" + c.name + "-cut")
	rest, restErr := io.ReadAll(out)
	if err := errors.Join(partErr, restErr); err != nil {
		c.t.Error(err)
	}
	return cmd.Wait() != nil && string(part)+string(rest) == "a part"
}

func (c *curl) transcript() string {
	report := &strings.Builder{}
	first, more, end := c.events(timeoutContext(c.t), c.name)
	c.run("/cue/" + c.name)
	rest, err := io.ReadAll(more)
	err = errors.Join(err, end())
	if err != nil {
		c.t.Fatal(err)
	}
	fmt.Fprintf(report, "events: %s, %s\n", first, strings.TrimSpace(string(rest[7:])))
	fmt.Fprintf(report, "upload: %s\n", c.run("/upload", "--data-binary", "@"+c.body))
	for _, p := range [][2]string{{"unread", "/unread"}, {"too large", "/limited"}, {"denied", "/straight/denied"}, {"early", "/straight/early"}} {
		fmt.Fprintf(report, "%s: %s\n", p[0], c.run(p[1], "--data-binary", "@"+c.body, "-o", os.DevNull, "-w", "%{http_code}"))
	}
	short, leave := context.WithCancel(timeoutContext(c.t))
	_, _, end = c.events(short, c.name+"-leaves")
	leave()
	_ = end() // it was killed
	fmt.Fprintf(report, "left: %s\n", c.run("/gone/"+c.name+"-leaves"))
	fmt.Fprintf(report, "cut off: %v\n", c.seesCutOff())
	fmt.Fprintf(report, "again: %s", c.run("/unread", "-o", os.DevNull, "-w", "%{http_code}"))
	return report.String()
}
