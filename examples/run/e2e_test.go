package main

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestMain(m *testing.M) { testbuild.Main(m) }

// restartAfter is the example's delay before it restarts a process.
const restartAfter = time.Second

// example is a `make run` under test.
type example struct {
	*process.Process
	ports  map[string]string // by environment variable
	dir    string
	output string // path
	client *http.Client
}

// startExample runs the real command on free ports, with weir and the Go or Node.js backends.
func startExample(t *testing.T) *example {
	t.Helper()
	chdirToRepoRoot(t)
	e := &example{ports: freePorts(t), dir: t.TempDir(), output: filepath.Join(t.TempDir(), "output")}
	e.start(t)
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	e.client = &http.Client{
		Jar:           jar,
		Timeout:       testTimeout,
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return e
}

// start runs the command and waits for its instructions.
func (e *example) start(t *testing.T) {
	t.Helper()
	environment := []string{
		"WEIR=" + testbuild.Weir(t),
		"DEMO_BACKEND=" + testbuild.Program(t, "./examples/app/demo-backend"),
		"RUN_DIR=" + e.dir,
		"RESTART_AFTER=" + restartAfter.String(),
	}
	for name, port := range e.ports {
		environment = append(environment, name+"="+port)
	}
	run := testbuild.Program(t, "./examples/run")
	var err error
	e.Process, err = process.Start(process.Options{Name: "make run", Program: run, LogFile: e.output, Env: environment})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Stop(syscall.SIGTERM, testTimeout) })
	if err := e.AwaitReady(t.Context(), testTimeout, e.outputContains("Ctrl-C stops everything")); err != nil {
		t.Fatal(err)
	}
}

// outputContains returns a probe that succeeds once text has been printed.
func (e *example) outputContains(text string) func() error {
	return func() error {
		if !strings.Contains(process.LastLines(e.output, 1000), text) {
			return fmt.Errorf("nothing printed %q", text)
		}
		return nil
	}
}

// baseURL returns the URL prefix of a node.
func (e *example) baseURL(scheme string, node int) string {
	first, err := strconv.Atoi(e.ports[strings.ToUpper(scheme)+"_PORT"])
	if err != nil {
		panic(err) // the test set this value
	}
	return fmt.Sprintf("%s://localhost:%d", scheme, first+node)
}

func (e *example) get(t *testing.T, scheme, path string) (*http.Response, string) {
	t.Helper()
	resp, err := e.client.Get(e.baseURL(scheme, 0) + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(body)
}

// TestExampleEndToEnd checks what the README promises for `make run`, from a new user's point of view.
func TestExampleEndToEnd(t *testing.T) {
	testtier.Slow(t)
	e := startExample(t)

	resp, _ := e.get(t, "http", "/webapp/?a=b")
	if want := e.baseURL("https", 0) + "/webapp/?a=b"; resp.StatusCode != 301 || resp.Header.Get("Location") != want {
		t.Errorf("plain HTTP: %s to %q, want 301 to %q", resp.Status, resp.Header.Get("Location"), want)
	}
	if resp, _ := e.get(t, "https", "/"); resp.StatusCode != 302 || !strings.HasSuffix(resp.Header.Get("Location"), "/webapp/") {
		t.Errorf("/: %s to %q", resp.Status, resp.Header.Get("Location"))
	}
	first, body := e.get(t, "https", "/webapp/")
	if first.StatusCode != 200 || !strings.Contains(body, "Hello world") {
		t.Fatalf("the page: %s %s", first.Status, body)
	}
	server := first.Header.Get("X-Server")
	for range 20 {
		if resp, _ := e.get(t, "https", "/webapp/me"); resp.Header.Get("X-Server") != server {
			t.Fatalf("the sticky cookie sent one client to %s and to %s", server, resp.Header.Get("X-Server"))
		}
	}
	e.tryWebSocket(t)
	if err := e.AwaitReady(t.Context(), testTimeout, e.outputContains(`n1  127.0.0.1 "GET /webapp/me HTTP/1.1" 401`)); err != nil {
		t.Errorf("the access log is not followed: %v", err)
	}

	e.checkStatusCommand(t)
	e.checkFeatures(t)
	e.checkRollingDeployment(t)
	e.killNode(t)
	e.killUnderLoad(t)
	if err := e.AwaitReady(t.Context(), testTimeout, e.outputContains("backend one exited")); err != nil {
		t.Error(err)
	}

	e.client.CloseIdleConnections()
	e.Stop(syscall.SIGINT, testTimeout)
	if e.ExitStatus() != "exit status 0" {
		t.Errorf("Ctrl-C: %s%s", e.ExitStatus(), process.LastLines(e.output, 20))
	}
	for _, port := range e.ports {
		if conn, err := net.Dial("tcp", "127.0.0.1:"+port); err == nil {
			conn.Close()
			t.Errorf("something still listens on port %s", port)
		}
	}

	e.start(t) // in the same directory
	e.checkFeatures(t)
}

// checkFeatures checks what the dashboard shows under Releases, Configuration and Key-value.
func (e *example) checkFeatures(t *testing.T) {
	t.Helper()
	for path, want := range map[string]string{
		"releases":        `"state":"running".*"stable":\{"requests":[1-9].*"canary":\{"requests":[1-9]`,
		"config":          `"current":2,`,
		"keyvals/blocked": `"matched":2,`,
	} {
		if err := e.AwaitReady(t.Context(), testTimeout, func() error {
			resp, err := e.client.Get("http://127.0.0.1:" + e.ports["DASHBOARD_PORT"] + "/api/weir/2/" + path)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if err == nil && !regexp.MustCompile(want).Match(body) {
				err = fmt.Errorf("%s: want %s in %s", path, want, body)
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	}
}

// printed returns the first match of a regular expression in the output.
func (e *example) printed(pattern string) string {
	return regexp.MustCompile(pattern).FindString(process.LastLines(e.output, 1000))
}

// awaitPrinted waits until the output matches a regular expression, and returns the match.
func (e *example) awaitPrinted(t *testing.T, pattern string) string {
	t.Helper()
	if err := e.AwaitReady(t.Context(), testTimeout, func() error {
		if e.printed(pattern) == "" {
			return fmt.Errorf("nothing printed matches %q", pattern)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return e.printed(pattern)
}

// runInShell runs the printed export line and then script, in another directory.
func (e *example) runInShell(t *testing.T, script string) ([]byte, error) {
	cmd := exec.Command("sh", "-ec", e.printed(`export .*`)+"; "+script)
	cmd.Dir = t.TempDir()
	return cmd.CombinedOutput()
}

// checkRollingDeployment runs the printed roll, which must lose no login, and then the printed plain restart, which must.
func (e *example) checkRollingDeployment(t *testing.T) {
	t.Helper()
	const bothInUse = `users: [1-9]\d* on backend one, [1-9]\d* on backend two; `
	e.awaitPrinted(t, bothInUse)
	out, err := e.runInShell(t, e.awaitPrinted(t, `weir upstream roll .*`))
	if err != nil || !strings.Contains(string(out), "2 of 2 servers restarted") {
		t.Fatalf("the roll ended with error %v:\n%s", err, out)
	}
	for _, name := range backendNames[:canaryBackend] {
		e.awaitPrinted(t, "(?s) 0 on backend "+name+".*backend "+name+" restarted.*"+bothInUse+"0 of")
	}
	// The users of a backend may all be about to leave, so one restart need not lose a login.
	if err := e.AwaitReady(t.Context(), testTimeout, func() error {
		if e.printed(`[1-9]\d* of \d+ logins lost`) != "" {
			return nil
		}
		out, err := e.runInShell(t, e.awaitPrinted(t, `restart-backend \d+`))
		time.Sleep(2 * maxUserPause) // until every user has clicked and the demo has printed the result
		return fmt.Errorf("a plain restart lost no login; it ended with error %v and %q", err, out)
	}); err != nil {
		t.Fatal(err)
	}
}

// checkStatusCommand checks that commands work without options, and that the background traffic reaches all backends.
func (e *example) checkStatusCommand(t *testing.T) {
	t.Helper()
	if err := e.AwaitReady(t.Context(), testTimeout, func() error {
		out, err := e.runInShell(t, "weir status; weir upstream list")
		// The columns are REQUESTS, FAILS and SOURCE.
		if busy := regexp.MustCompile(` [1-9]\d* +0 +[a-z]+ `).FindAll(out, -1); err != nil || len(busy) != len(backendNames) {
			return fmt.Errorf("want a healthy cluster with requests on all backends, got error %v and:\n%s", err, out)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
}

// killNode signs in on the last node, kills it, and checks that the session works on the others.
func (e *example) killNode(t *testing.T) {
	t.Helper()
	resp, err := e.client.PostForm(e.baseURL("https", nodeCount-1)+"/webapp/login", url.Values{"user": {"anna"}})
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusSeeOther {
		t.Fatalf("login: %s", resp.Status)
	}
	e.kill(t, "node n3")
	if err := e.AwaitReady(t.Context(), testTimeout, e.outputContains("node n3 exited")); err != nil {
		t.Error(err)
	}
	for i := range nodeCount - 1 {
		resp, err := e.client.Get(e.baseURL("https", i) + "/webapp/me")
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || !strings.Contains(string(body), `"user":"anna"`) {
			t.Errorf("node n%d, after n3 was killed: %s %s %v", i+1, resp.Status, body, err)
		}
	}
	if err := e.AwaitReady(t.Context(), 2*restartAfter+testTimeout, e.outputContains("node n3 restarted")); err != nil {
		t.Error(err)
	}
	e.client.Jar = nil // later requests are balanced across both backends
	if err := e.AwaitReady(t.Context(), testTimeout, func() error {
		resp, err := e.client.Get(e.baseURL("https", nodeCount-1) + "/webapp/health")
		if err == nil {
			resp.Body.Close()
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}

// killUnderLoad kills a backend under load and checks that no request fails.
func (e *example) killUnderLoad(t *testing.T) {
	t.Helper()
	const clients, each = 8, 60
	var (
		all     sync.WaitGroup
		started = make(chan struct{}, clients*each)
	)
	for range clients {
		all.Go(func() {
			for range each {
				started <- struct{}{}
				resp, err := e.client.Get(e.baseURL("https", 0) + "/webapp/me")
				if err != nil {
					t.Errorf("request while a backend is killed: %v", err)
					return
				}
				body, err := io.ReadAll(resp.Body)
				resp.Body.Close()
				if err != nil || resp.StatusCode != http.StatusUnauthorized {
					t.Errorf("request while a backend is killed: %s %v: %s", resp.Status, err, body)
				}
			}
		})
	}
	for range clients * each / 3 {
		<-started
	}
	e.kill(t, "backend one")
	all.Wait()
}

// kill sends SIGKILL to a process, using the last PID that the example printed for it.
func (e *example) kill(t *testing.T, name string) {
	t.Helper()
	pattern := regexp.MustCompile(`kill -9 (\d+) +# stop ` + name + "|" + name + ` restarted.*kill -9 (\d+)`)
	matches := pattern.FindAllStringSubmatch(process.LastLines(e.output, 1000), -1)
	if matches == nil {
		t.Fatalf("the output has no PID for %s", name)
	}
	last := matches[len(matches)-1]
	pid, err := strconv.Atoi(last[1] + last[2])
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
}

// tryWebSocket opens a tunnel through weir and reads the server's greeting.
func (e *example) tryWebSocket(t *testing.T) {
	t.Helper()
	conn, err := tls.Dial("tcp", "127.0.0.1:"+e.ports["HTTPS_PORT"], &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(testTimeout))
	fmt.Fprint(conn, "GET /wstunnel/?greet=1 HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
	r := bufio.NewReader(conn)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != 101 {
		t.Fatalf("WebSocket: %s", resp.Status)
	}
	frame := make([]byte, 2+len("connected to one"))
	if _, err := io.ReadFull(r, frame); err != nil {
		t.Fatal(err)
	}
	if got := string(frame[2:]); frame[0] != 0x81 || got != "connected to "+resp.Header.Get("X-Server") {
		t.Errorf("greeting %q", got)
	}
}
