package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

func TestNodeKeepsServingAndReportsPanickedTasks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addr := loopback.FreeAddr(t)
	file := filepath.Join(dir, "weir.conf")
	conf := fmt.Sprintf("error_log stderr; pid pid; events {} http { access_log off; server { listen %s; return 204; } }", addr)
	if err := os.WriteFile(file, []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	var parserIsBroken atomic.Bool
	ready := make(chan struct{})
	done := make(chan error, 1)
	stderr := &output{}
	n, err := New(Options{
		ConfigFile: file, ErrorLog: StderrLogName, Stderr: stderr,
		OnReady: func() error { close(ready); return nil },
		LoadConfig: func(o config.Options) (*config.Config, error) {
			if parserIsBroken.Load() {
				panic("parser bug")
			}
			return config.Load(o)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	commands := make(chan Command)
	go func() { done <- n.Run(commands) }()
	select {
	case <-ready:
	case err := <-done:
		t.Fatal(err)
	}
	defer func() { close(commands); <-done }()

	var runs atomic.Int32
	restarted := make(chan struct{})
	n.cluster.Go("test loop", func() {
		if runs.Add(1) == 1 {
			panic("loop bug")
		}
		close(restarted)
	})
	<-restarted
	stderr.wait(t, `panic in background task "test loop": loop bug; stack: node.TestNodeKeepsServing`)

	parserIsBroken.Store(true)
	if err := n.submitCommand("test", Command{Kind: Reload}); err == nil || !strings.Contains(err.Error(), "internal error") {
		t.Errorf("a reload that panics: %v", err)
	}
	parserIsBroken.Store(false)
	if err := n.submitCommand("test", Command{Kind: Reload}); err != nil {
		t.Errorf("the next reload: %v", err)
	}

	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + addr.String())
	if err != nil || resp.StatusCode != http.StatusNoContent {
		t.Fatalf("%v, %v", resp, err)
	}
	resp.Body.Close()
	health := n.admin.Monitor.Health(t.Context())
	for _, name := range []string{"test loop", "configuration load"} {
		isReport := func(p admin.Problem) bool { return p.Kind == monitor.KindTaskPanic && strings.Contains(p.Text, name) }
		if health.Healthy || !slices.ContainsFunc(health.Problems, isReport) {
			t.Errorf("the health summary does not name %q: %+v", name, health)
		}
	}
}

func TestPanicWhileApplyingFailsOnlyThatReload(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	var starts atomic.Int32
	h.started = func() {
		if starts.Add(1) == 2 {
			panic("activation bug")
		}
	}
	n := h.run().node
	if err := reloadAs(n, "ann"); err == nil || !strings.Contains(err.Error(), "internal error") {
		t.Errorf("a reload that panics: %v", err)
	}
	h.stderr.wait(t, `panic in background task "configuration reload": activation bug`)
	if err := reloadAs(n, "ann"); err != nil {
		t.Errorf("the next reload: %v", err)
	}
	h.stop()
}

func TestPanicFailsOnlyItsCommand(t *testing.T) {
	t.Parallel()
	l := &mainLoop{Node: &Node{tasks: task.NewSupervisor(func(string) {})}} // the missing logger causes the panic
	result := make(chan error, 1)
	l.handleCommand(Command{Kind: ReopenLogs, resultCh: result})
	if err := <-result; err == nil || !strings.Contains(err.Error(), "internal error") {
		t.Errorf("got %v", err)
	}
}
