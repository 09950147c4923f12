package traffic

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// browser is a headless Chromium, driven by the DevTools protocol over two pipes.
type browser struct {
	t       *testing.T
	cmd     *exec.Cmd
	in, out *os.File
	unread  []byte
	calls   int
	session string // the page's DevTools session
}

// startBrowser runs Chromium with an empty page until the test ends.
func startBrowser(t *testing.T, flags ...string) *browser {
	t.Helper()
	home, err := os.MkdirTemp("", "weir-browser")
	if err != nil {
		t.Fatal(err)
	}
	b := &browser{t: t, cmd: exec.Command(program.Require(t, "chromium"), "--headless", "--no-sandbox", "--no-zygote", "--disable-gpu",
		"--disable-dev-shm-usage", "--disable-background-networking", "--no-first-run", "--ignore-certificate-errors",
		"--remote-debugging-pipe", "--user-data-dir="+home, "about:blank")}
	b.cmd.Args = append(b.cmd.Args, flags...)
	theirIn, ourIn, err1 := os.Pipe()
	ourOut, theirOut, err2 := os.Pipe()
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	b.in = ourIn
	b.out = ourOut
	b.cmd.ExtraFiles = []*os.File{theirIn, theirOut}        // Chromium expects descriptors 3 and 4
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it exits when its pipes close
	if err := b.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = theirIn.Close()
	_ = theirOut.Close()
	t.Cleanup(func() {
		_ = syscall.Kill(-b.cmd.Process.Pid, syscall.SIGKILL) // no state to save
		_ = b.cmd.Wait()
		_ = ourIn.Close()
		_ = ourOut.Close()
		_ = os.RemoveAll(home)
	})
	b.attach()
	return b
}

// attach creates a page and directs later calls to it.
func (b *browser) attach() {
	b.t.Helper()
	var made struct{ TargetID string }
	b.call("Target.createTarget", map[string]any{"url": "about:blank"}, &made)
	var attached struct{ SessionID string }
	b.call("Target.attachToTarget", map[string]any{"targetId": made.TargetID, "flatten": true}, &attached)
	b.session = attached.SessionID
}

// call invokes a DevTools method and waits for its result, ignoring events.
func (b *browser) call(method string, params map[string]any, result any) {
	b.t.Helper()
	b.calls++
	command := map[string]any{"id": b.calls, "method": method, "params": params}
	if b.session != "" {
		command["sessionId"] = b.session
	}
	text, err := json.Marshal(command)
	if err == nil {
		_, err = b.in.Write(append(text, 0))
	}
	if err != nil {
		b.t.Fatal(err)
	}
	for {
		var response struct {
			ID            int
			Result, Error json.RawMessage
		}
		if err := json.Unmarshal(b.nextMessage(), &response); err != nil {
			b.t.Fatal(err)
		}
		if response.ID != b.calls {
			continue
		}
		if response.Error != nil {
			b.t.Fatalf("%s: %s", method, response.Error)
		}
		if err := json.Unmarshal(response.Result, result); err != nil {
			b.t.Fatal(err)
		}
		return
	}
}

func (b *browser) nextMessage() []byte {
	b.t.Helper()
	if err := b.out.SetReadDeadline(time.Now().Add(harness.Timeout)); err != nil {
		b.t.Fatal(err)
	}
	for {
		if message, rest, whole := bytes.Cut(b.unread, []byte{0}); whole {
			b.unread = rest
			return message
		}
		part := make([]byte, 64<<10)
		n, err := b.out.Read(part)
		if err != nil {
			b.t.Fatal("reading from the browser: ", err)
		}
		b.unread = append(b.unread, part[:n]...)
	}
}

// open navigates to url and waits for the page to load.
func (b *browser) open(url string) {
	b.t.Helper()
	var went struct{ ErrorText string }
	b.call("Page.navigate", map[string]any{"url": url}, &went)
	if went.ErrorText != "" {
		b.t.Fatalf("%s: %s", url, went.ErrorText)
	}
	b.eval(`new Promise((go) => document.readyState === 'complete' ? go('') : addEventListener('load', () => go('')))`)
}

// eval evaluates an expression on the page and returns the string that its promise resolves to.
func (b *browser) eval(script string) string {
	b.t.Helper()
	var done struct {
		Result           struct{ Value any } // not a string after an exception
		ExceptionDetails json.RawMessage
	}
	b.call("Runtime.evaluate", map[string]any{"expression": script, "awaitPromise": true, "returnByValue": true}, &done)
	if done.ExceptionDetails != nil {
		b.t.Fatalf("exception on the page: %s", done.ExceptionDetails)
	}
	text, ok := done.Result.Value.(string)
	if !ok && done.Result.Value != nil {
		b.t.Fatalf("the page returned %v, want a string", done.Result.Value)
	}
	return text
}

// TestBrowser runs a real browser against the example configuration with HTTP/2 enabled as in the guide. It covers the
// page, assets, forms, uploads, streamed responses and a WebSocket, over one connection that survives a reload.
func TestBrowser(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.Require(t, "chromium")
	f := &backendSet{WeirProcess: &harness.WeirProcess{Dir: t.TempDir(), Addr: harness.FreeAddress(t)}, t: t}
	place := []string{"listen      127.0.0.1:8443 ssl;", "listen " + f.Addr + " ssl http2;", "127.0.0.1:8080", harness.FreeAddress(t)}
	for _, port := range []string{"3001", "3002"} {
		s := &backendProcess{name: "n" + port, addr: harness.FreeAddress(t), script: filepath.Join(harness.RepoRoot, "examples", "app", "server.js")}
		f.startServer(s)
		place = append(place, "127.0.0.1:"+port, s.addr)
	}
	text, err := os.ReadFile(filepath.Join(harness.RepoRoot, "examples", "nodejs-basic.conf"))
	if err != nil {
		t.Fatal(err)
	}
	conf := program.KeepRoot() + fmt.Sprintf("error_log error.log notice;\npid weir.pid;\nevents {}\nhttp {\n"+
		"log_format way '$connection $http2 $request';\naccess_log access.log way;\n%s}\n", strings.NewReplacer(place...).Replace(string(text)))
	f.ReplaceConf(t, conf)
	f.Start(t)
	awaitLogLine(t, f, "error.log", "issued by the local CA")
	script, err := os.ReadFile(filepath.Join("testdata", "browser.js"))
	if err != nil {
		t.Fatal(err)
	}
	b := startBrowser(t)
	_, port, _ := net.SplitHostPort(f.Addr)
	b.open("https://localhost:" + port + "/")
	want := `page: Hello world from SERVER
assets: true
login: 200 true true
user: ann
upload: true
streamed upload: 15
reply in pieces: true
refused: 413
left: AbortError
websocket: connected to SERVER,ping
protocols: h2`
	check := func(want string) {
		t.Helper()
		got := strings.NewReplacer("n3001", "SERVER", "n3002", "SERVER").Replace(b.eval(string(script)))
		if got != want {
			t.Errorf("the browser saw\n%s\nwant\n%s", got, want)
		}
	}
	check(want)
	f.Signal(syscall.SIGHUP)
	awaitLogLine(t, f, "error.log", "generation 2 is active")
	check(strings.Replace(want, "ping", "ping,ping", 1))
	b.eval("new Promise((go) => { window.ws.onclose = () => go(''); window.ws.close(); })")
	awaitLogLine(t, f, "access.log", " h2 GET /wstunnel/")
	checkSingleConnection(t, filepath.Join(f.Dir, "access.log"))
}

// awaitLogLine waits until a log contains want.
func awaitLogLine(t *testing.T, f *backendSet, log, want string) {
	t.Helper()
	err := f.AwaitReady(t.Context(), harness.Timeout, func() error {
		text, err := os.ReadFile(filepath.Join(f.Dir, log))
		if err == nil && !strings.Contains(string(text), want) {
			err = fmt.Errorf("%s does not contain %q:\n%s", log, want, text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// checkSingleConnection checks that all requests in an access log used the same connection.
func checkSingleConnection(t *testing.T, log string) {
	t.Helper()
	text, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	first, _, _ := strings.Cut(string(text), " ")
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, first+" h2 ") {
			t.Errorf("not all requests came over connection %s by HTTP/2:\n%s", first, text)
			return
		}
	}
}
