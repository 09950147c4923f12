package harness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/node"
)

// Timeout bounds every wait in these tests.
const Timeout = time.Minute

// Weir is a complete in-process node that serves on one address.
type Weir struct {
	T        testing.TB
	file     string
	Addr     string
	commands chan node.Command
	done     chan error
	HTTP     *http.Client

	mu  sync.Mutex
	log bytes.Buffer
}

// StartWeir runs a node until the test ends. conf is the content of the http block, with LISTEN standing for the listen
// address.
func StartWeir(t testing.TB, conf string) *Weir {
	t.Helper()
	dir := t.TempDir()
	w := &Weir{
		T: t, file: filepath.Join(dir, "weir.conf"), Addr: FreeAddress(t), commands: make(chan node.Command), done: make(chan error, 1),
		HTTP: &http.Client{Timeout: Timeout, Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
	}
	w.writeConf(conf)
	ready := make(chan struct{})
	n, err := node.New(node.Options{
		ConfigFile: w.file,
		ErrorLog:   node.StderrLogName,
		Version:    "test",
		Stderr:     w,
		OnReady:    func() error { close(ready); return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	go func() { w.done <- n.Run(w.commands) }()
	select {
	case <-ready:
	case err := <-w.done:
		t.Fatalf("weir does not start: %v\n%s", err, w.LogText())
	case <-time.After(Timeout):
		t.Fatal("weir does not start")
	}
	t.Cleanup(func() {
		w.HTTP.CloseIdleConnections()
		close(w.commands)
		if err := <-w.done; err != nil {
			t.Error("weir:", err)
		}
		if t.Failed() {
			t.Logf("end of weir's log:\n%s", w.lastLines(40))
		}
	})
	return w
}

// FreeAddress returns an unused loopback address.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return loopback.FreeAddr(t).String()
}

func (w *Weir) writeConf(conf string) {
	w.T.Helper()
	text := "error_log stderr info; events {} http { access_log off; " + strings.ReplaceAll(conf, "LISTEN", w.Addr) + " }"
	if err := os.WriteFile(w.file, []byte(text), 0o644); err != nil {
		w.T.Fatal(err)
	}
}

// Reload applies a new configuration.
func (w *Weir) Reload(conf string) {
	w.T.Helper()
	w.writeConf(conf)
	n := strings.Count(w.LogText(), "configuration reloaded: ")
	w.commands <- node.Command{Kind: node.Reload, Cause: "test"}
	w.Await(func() error {
		if strings.Count(w.LogText(), "configuration reloaded: ") == n {
			return fmt.Errorf("still %d reloads in the log", n)
		}
		return nil
	})
}

// Write captures the node's stderr.
func (w *Weir) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(p)
}

// LogText returns what the node has logged so far.
func (w *Weir) LogText() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

func (w *Weir) lastLines(n int) string {
	lines := strings.Split(w.LogText(), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Get returns the response body, or the status if it is not 200.
func (w *Weir) Get(path string) string {
	resp, err := w.HTTP.Get("http://" + w.Addr + path)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err.Error()
	case resp.StatusCode != http.StatusOK:
		return fmt.Sprint(resp.StatusCode)
	}
	return strings.TrimSpace(string(body))
}

// SampleBackends sends n requests and returns the sorted, distinct backends that responded.
func (w *Weir) SampleBackends(n int) string {
	who := map[string]bool{}
	for range n {
		who[w.Get("/")] = true
	}
	return strings.Join(SortedKeys(who), " ")
}

// AwaitBackends waits until exactly the given backends serve n consecutive requests.
func (w *Weir) AwaitBackends(n int, want string) {
	w.T.Helper()
	w.Await(func() error {
		if got := w.SampleBackends(n); got != want {
			return fmt.Errorf("answered by %s, want %s", got, want)
		}
		return nil
	})
}

// AwaitLog waits until the log contains want.
func (w *Weir) AwaitLog(want string) {
	w.T.Helper()
	w.Await(func() error {
		if !strings.Contains(w.LogText(), want) {
			return fmt.Errorf("%q was not logged", want)
		}
		return nil
	})
}

// Await polls until check succeeds.
func (w *Weir) Await(check func() error) {
	w.T.Helper()
	deadline := time.After(Timeout)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-deadline:
			w.T.Fatal(err)
		case <-tick.C:
		}
	}
}

// ServersRequest sends a request to the API's servers endpoint and decodes any response body into into.
func (w *Weir) ServersRequest(method, path, body, ifMatch string, into any) *http.Response {
	w.T.Helper()
	req, err := http.NewRequestWithContext(w.T.Context(), method, "http://"+w.Addr+"/api/9/http/upstreams/app/servers"+path, strings.NewReader(body))
	if err != nil {
		w.T.Fatal(err)
	}
	if ifMatch != "" {
		req.Header.Set("If-Match", ifMatch)
	}
	resp, err := w.HTTP.Do(req)
	if err != nil {
		w.T.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && into != nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		w.T.Fatalf("%s %s: %s: %v", method, path, text, err)
	}
	return resp
}

// RoundTrip sends a GET request for example.com without following redirects. header has pairs of names and values.
func (w *Weir) RoundTrip(path string, header ...string) (status int, h http.Header, body string) {
	w.T.Helper()
	req := httptest.NewRequest(http.MethodGet, "http://"+w.Addr+path, nil)
	req.Host = "example.com"
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := w.HTTP.Transport.RoundTrip(req)
	if err != nil {
		w.T.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		w.T.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(text)
}
