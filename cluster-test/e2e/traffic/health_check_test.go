package traffic

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// healthTest is weir in front of two Node.js backends, n1 and n2, whose health the test controls.
type healthTest struct {
	*harness.Weir
	addrs map[string]string
	nodes map[string]*process.Process
}

func startHealthTest(t *testing.T) *healthTest {
	t.Helper()
	w := &healthTest{addrs: map[string]string{}, nodes: map[string]*process.Process{}}
	for _, name := range []string{"n1", "n2"} {
		w.addrs[name] = harness.FreeAddress(t)
		w.startBackend(t, name)
	}
	w.Weir = harness.StartWeir(t, fmt.Sprintf(`
		match well { status 200; header Content-Type ~ "text/html"; body ~ "Hello world"; }
		upstream app { zone app 64k; server %s max_fails=0; server %s max_fails=0; }
		server { listen LISTEN; location / { proxy_pass http://app; proxy_next_upstream off; proxy_read_timeout 3s;
			health_check match=well uri=/healthz interval=100ms; } }`, w.addrs["n1"], w.addrs["n2"]))
	return w
}

func (w *healthTest) startBackend(t *testing.T, name string) {
	t.Helper()
	host, port, err := net.SplitHostPort(w.addrs[name])
	if err != nil {
		t.Fatal(err)
	}
	w.nodes[name], err = process.Start(process.Options{
		Name: name, Program: program.Require(t, "node"), Args: []string{filepath.Join("testdata", "health.js")},
		Env: []string{"HOST=" + host, "PORT=" + port, "NAME=" + name}, LogFile: filepath.Join(t.TempDir(), name+".output"),
	})
	if err != nil {
		t.Fatal(err)
	}
	p := w.nodes[name]
	t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	if err := p.AwaitReady(t.Context(), harness.Timeout, func() error { return harness.ProbeTCP(w.addrs[name]) }); err != nil {
		t.Fatal(err)
	}
}

// getDirect sends a request directly to a backend.
func (w *healthTest) getDirect(t *testing.T, name, path string) string {
	t.Helper()
	resp, err := http.Get("http://" + w.addrs[name] + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// healthLogLines returns the log lines about a backend's health.
func (w *healthTest) healthLogLines(name string) (list []string) {
	for line := range strings.Lines(w.LogText()) {
		if strings.Contains(line, "peer is ") && strings.Contains(line, w.addrs[name]) {
			list = append(list, line)
		}
	}
	return list
}

// awaitLine waits for the nth log line about a backend's health, which must match want.
func (w *healthTest) awaitLine(name string, n int, want string) {
	w.T.Helper()
	w.Await(func() error {
		list := w.healthLogLines(name)
		if len(list) < n {
			return fmt.Errorf("%d lines about %s", len(list), name)
		}
		if len(list) > n || !regexp.MustCompile(want).MatchString(list[n-1]) {
			return fmt.Errorf("line %d about %s is %s, want %q", len(list), name, list[len(list)-1], want)
		}
		return nil
	})
}

// TestHealthCheckDetectsRefusedConnection checks that the first health check detects a backend whose port is bound but
// not listening.
func TestHealthCheckDetectsRefusedConnection(t *testing.T) {
	t.Parallel()
	refusing := loopback.RefusingAddr(t)
	w := harness.StartWeir(t, fmt.Sprintf(`upstream app { zone app 64k; server %s max_fails=0; }
		server { listen LISTEN; location / { proxy_pass http://app; health_check interval=100ms; } }`, refusing))
	w.AwaitLog("peer is unhealthy (connect() failed (111: Connection refused)")
}

// TestHealthChecksDetectFailures makes real backends die, stop, return errors, respond endlessly, respond slowly or
// hang. Once a check detects the failure the backend must get no requests until it recovers. Retries and max_fails are
// off, so only health checks prevent errors.
func TestHealthChecksDetectFailures(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	w := startHealthTest(t)
	w.AwaitBackends(10, "n1 n2")
	const killed = "(connect|closed)" // connections that were queued or mid-response are reset
	setMode := func(mode string) func() { return func() { w.getDirect(t, "n2", "/become?"+mode) } }
	healthy := setMode("well")
	lines := 0
	for _, tt := range []struct {
		what       string
		fall, rise func()
	}{
		{"status: 500", setMode("status"), healthy},
		{"header: Content-Type", setMode("header"), healthy},
		{"body: match failed on the first 262144 bytes", setMode("body"), healthy},
		{"timeout", setMode("timeout"), healthy},
		{"closed", setMode("closed"), healthy},
		{"timeout", func() { w.nodes["n2"].Signal(syscall.SIGSTOP) }, func() { w.nodes["n2"].Signal(syscall.SIGCONT) }},
		{killed, func() { w.nodes["n2"].Stop(syscall.SIGKILL, harness.Timeout) }, func() { w.startBackend(t, "n2") }},
	} {
		tt.fall()
		lines++
		w.awaitLine("n2", lines, `unhealthy \(`+tt.what)
		if got := w.SampleBackends(30); got != "n1" {
			t.Errorf("%s: requests are answered by %q", tt.what, got)
		}
		tt.rise()
		lines++
		w.awaitLine("n2", lines, "peer is healthy")
		if got := w.SampleBackends(10); got != "n1 n2" {
			t.Errorf("after %s: requests are answered by %q", tt.what, got)
		}
	}
	if list := w.healthLogLines("n1"); len(list) != 0 {
		t.Errorf("health log lines for the server that stayed healthy: %q", list)
	}
}
