package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
)

const testTimeout = time.Minute

// env returns a getenv function backed by a map.
func env(values map[string]string) func(string) string {
	return func(name string) string { return values[name] }
}

// chdirToRepoRoot gives the test the same working directory as make.
func chdirToRepoRoot(t *testing.T) { t.Chdir(filepath.Join("..", "..")) }

// freePorts returns environment variables that select free ports for a demo.
func freePorts(t *testing.T) map[string]string {
	t.Helper()
	ports := map[string]string{}
	for name, together := range map[string]int{
		"HTTP_PORT":      nodeCount,
		"HTTPS_PORT":     nodeCount,
		"DASHBOARD_PORT": nodeCount,
		"CLUSTER_PORT":   2 * nodeCount,
		"APP1_PORT":      1,
		"APP2_PORT":      1,
	} {
		ports[name] = fmt.Sprint(loopback.FreePortRange(t, together).Port())
	}
	return ports
}

func TestDemoRejectsBadSettings(t *testing.T) {
	chdirToRepoRoot(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := fmt.Sprint(taken.Addr().(*net.TCPAddr).Port)
	cases := []struct {
		env  map[string]string
		want string
	}{
		{map[string]string{"HTTP_PORT": port}, "port " + port + " is already in use on 127.0.0.1; choose another, for example: make run HTTP_PORT="},
		{map[string]string{"HTTP_PORT": "http"}, "HTTP_PORT=http is not a valid port"},
		{map[string]string{"HTTP_PORT": "70000"}, "HTTP_PORT=70000 is not a valid port"},
	}
	for _, c := range cases {
		if _, err := newDemo(env(c.env)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.env, err, c.want)
		}
	}
}

func TestDemoRequiresRepoRoot(t *testing.T) {
	t.Chdir(t.TempDir())
	if _, err := newDemo(env(nil)); err == nil || !strings.Contains(err.Error(), "repository root") {
		t.Errorf("%v", err)
	}
}

func TestDemoWithoutNodeJS(t *testing.T) {
	chdirToRepoRoot(t)
	t.Setenv("PATH", t.TempDir())
	ports := freePorts(t)
	ports["DEMO_BACKEND"] = "/nowhere/demo-backend"
	if _, err := newDemo(env(ports)); err == nil || !strings.Contains(err.Error(), "Node.js is not installed and examples/app/demo-backend is not built") {
		t.Errorf("without both: %v", err)
	}
	ports["DEMO_BACKEND"] = filepath.Join("Makefile") // any file will do
	s, err := newDemo(env(ports))
	if err != nil || !strings.Contains(s.about, "starting two Go backends") {
		t.Errorf("with the Go backend: %v, %+v", err, s)
	}
}

// Two runs in one checkout must use different directories.
func TestRunsUseSeparateDirs(t *testing.T) {
	chdirToRepoRoot(t)
	t.Setenv("PATH", t.TempDir())
	seen := map[string]bool{}
	for range 2 {
		ports := freePorts(t)
		ports["DEMO_BACKEND"] = "Makefile"
		s, err := newDemo(env(ports))
		if err != nil {
			t.Fatal(err)
		}
		if seen[s.dir] || filepath.Base(filepath.Dir(s.dir)) != "run" {
			t.Errorf("unexpected run directory %s", s.dir)
		}
		seen[s.dir] = true
	}
}

func TestPrefixWriter(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	w := &prefixWriter{name: "n1", to: &out}
	for _, part := range []string{"a\nb", "c\n", "d\n\ne"} {
		if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
			t.Error(n, err)
		}
	}
	if want := "n1  a\nn1  bc\nn1  d\nn1  \n"; out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}

func TestPortsInTheConfiguration(t *testing.T) {
	chdirToRepoRoot(t)
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	s := &demo{root: root, dir: t.TempDir(), httpPort: 81, httpsPort: 444, clusterPort: 90, appPorts: [...]int{82, 83, 84}}
	s.nameServerAddr = "127.0.0.1:85"
	s.addNodes()
	second := s.nodes[1]
	if err := second.prepare(); err != nil {
		t.Fatal(err)
	}
	if err := s.writeSite(true); err != nil {
		t.Fatal(err)
	}
	all := ""
	for _, name := range []string{
		"n2/weir.conf", "n2/local/http.conf", "n2/local/https.conf", "site.conf", "nodejs-basic.conf", "dashboard.conf", "features.conf",
	} {
		text, err := os.ReadFile(filepath.Join(s.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		all += string(text)
	}
	for _, want := range []string{
		"listen 127.0.0.1:82;", "listen 127.0.0.1:445 ssl;", "return 301 https://$host:$https_port$request_uri;",
		"81 444;", "82 445;", "83 446;",
		"resolver 127.0.0.1:85;", "server app.test service=http resolve;", "drain_removed 10m;", "server 127.0.0.1:84;", "ssl_certificate auto;",
		"include @local/http.conf;", "include @local/https.conf;", "include @local/dashboard.conf;",
		"include features.conf;", "release_key", "if ($blocked)",
		"node    n2;", "listen  127.0.0.1:92;", "join    127.0.0.1:90 127.0.0.1:92 127.0.0.1:94;",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("no %q in\n%s", want, all)
		}
	}
}

// lockedBuffer is a bytes.Buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// eventually polls until holds returns true.
func eventually(t *testing.T, limit time.Duration, what string, holds func() bool) {
	t.Helper()
	deadline := time.After(limit)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !holds() {
		select {
		case <-deadline:
			t.Fatalf("after %v: not yet %s", limit, what)
		case <-tick.C:
		}
	}
}

func TestTailFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "access.log")
	add := func(text string) {
		t.Helper()
		f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
	}
	add("old\n")
	ctx, cancel := context.WithCancel(t.Context())
	var out lockedBuffer
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tailFile(ctx, path, &out)
	}()
	shows := func(text string) func() bool { return func() bool { return strings.HasSuffix(out.String(), text) } }
	// Data appended before tailFile opens the file is skipped, so append until it appears.
	eventually(t, testTimeout, "following", func() bool {
		add("one\n")
		return shows("one\n")()
	})
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	add("two\n")
	eventually(t, testTimeout, "in the new file", shows("two\n"))
	cancel()
	<-ended
	if strings.Contains(out.String(), "old") {
		t.Errorf("old lines were copied: %q", out.String())
	}
}
