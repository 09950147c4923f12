package traffic

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// This file starts the programs for the tests of FastCGI, uwsgi and SCGI: PHP-FPM, other application servers, and weir
// or nginx in front of them.

// startDaemon runs a program until the test ends, and waits until it listens on addr, which may be a socket's path.
func startDaemon(t *testing.T, addr, name string, args ...string) *process.Process {
	t.Helper()
	log := filepath.Join(t.TempDir(), "output")
	p, err := process.Start(process.Options{Name: filepath.Base(name), Program: name, Args: args, LogFile: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		killWithWorkers(p)
		if t.Failed() {
			t.Logf("%s:%s", p.Name(), process.LastLines(log, 15))
		}
	})
	network := "tcp"
	if filepath.IsAbs(addr) {
		network = "unix"
	}
	err = p.AwaitReady(t.Context(), harness.Timeout, func() error {
		conn, err := net.Dial(network, addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// killWithWorkers kills the process group of p, unless p has exited.
func killWithWorkers(p *process.Process) {
	select {
	case <-p.Done():
	default:
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL) // fails only if it has just exited
		<-p.Done()
	}
}

func phpTestdata(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "php", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// socketPath returns a path that is short enough for a Unix socket, unlike one in t.TempDir.
func socketPath(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "socket")
}

// startPHP starts PHP-FPM with one pool on addr. settings are further lines of the pool.
func startPHP(t *testing.T, addr string, settings ...string) *process.Process {
	t.Helper()
	found, _ := filepath.Glob("/usr/sbin/php-fpm*") // Debian's name ends in the version
	fpm := program.Require(t, append(found, "php-fpm")[0])
	dir := t.TempDir()
	harness.WriteTree(t, dir, map[string]string{"fpm.conf": "error_log = /proc/self/fd/2\n[www]\nlisten = " + addr +
		"\npm = static\npm.max_children = 12\nphp_admin_value[session.save_path] = " + dir + "\n" + strings.Join(settings, "\n") + "\n"})
	return startDaemon(t, addr, fpm, "--nodaemonize", "--allow-to-run-as-root", "--fpm-config", filepath.Join(dir, "fpm.conf"))
}

// webServer is weir or nginx with a browser-like client.
type webServer struct {
	t         *testing.T
	url, port string
	client    *http.Client
}

// startWebServer runs "weir" or "nginx", each with the parameter files of its own package. conf is the content of the
// http block, with one server on port 80 or 443. replacements are pairs of old and new text.
func startWebServer(t *testing.T, name, conf string, replacements ...string) *webServer {
	t.Helper()
	dir := t.TempDir()
	addr := harness.FreeAddress(t)
	s := &webServer{t: t, url: "http://example.com", port: addr[strings.LastIndex(addr, ":")+1:]}
	if strings.Contains(conf, "listen 443") {
		s.url = "https://example.com"
	}
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "example.com")
	if err != nil {
		t.Fatal(err)
	}
	if err := pair.Write(dir, "site"); err != nil {
		t.Fatal(err)
	}
	main := "daemon off; pid pid; error_log stderr; events {} http { access_log off; ssl_certificate site.crt; ssl_certificate_key site.key;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		main += kind + "_temp_path " + kind + ";\n"
	}
	binary := ""
	params := "/etc/nginx"
	if name == "nginx" {
		binary = program.Require(t, "nginx")
		main = "master_process off; " + main
	} else {
		binary = testbuild.Weir(t)
		main = program.KeepRoot() + main // like nginx without a master process; the sockets of the applications are root's
		params = filepath.Join(harness.RepoRoot, "config/includes/params")
	}
	params, err = filepath.Abs(params)
	if err != nil {
		t.Fatal(err)
	}
	conf = strings.NewReplacer(append(replacements, "listen 80", "listen "+addr, "listen 443", "listen "+addr,
		"include ", "include "+params+"/", "/var/cache/weir", dir)...).Replace(conf)
	harness.WriteTree(t, dir, map[string]string{"main.conf": main + conf + "}\n"})
	startDaemon(t, addr, binary, "-p", dir, "-c", filepath.Join(dir, "main.conf"), "-e", "stderr")

	jar, _ := cookiejar.New(nil) // never fails
	s.client = &http.Client{Timeout: harness.Timeout, Jar: jar, Transport: &http.Transport{
		DialContext:     func(_ context.Context, network, _ string) (net.Conn, error) { return net.Dial(network, addr) },
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, MaxIdleConnsPerHost: 16,
	}}
	t.Cleanup(s.client.CloseIdleConnections)
	return s
}

// send sends a request. header has pairs of names and values.
func (s *webServer) send(method, target string, body io.Reader, header ...string) (*http.Response, string, error) {
	req, err := http.NewRequest(method, s.url+target, body)
	if err != nil {
		return nil, "", err
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp, string(text), err
}

// expect is like send, but fails the test unless the response has the status and its body contains want.
func (s *webServer) expect(status int, want, method, target string, body io.Reader, header ...string) (*http.Response, string) {
	s.t.Helper()
	resp, text, err := s.send(method, target, body, header...)
	if err == nil && (resp.StatusCode != status || !strings.Contains(text, want)) {
		err = fmt.Errorf("got %s, want %d with %.100q in:\n%.3000s", resp.Status, status, want, text)
	}
	if err != nil {
		s.t.Fatalf("%s %s: %v", method, target, err)
	}
	return resp, text
}
