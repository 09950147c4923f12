package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

func TestLifecycle(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	var bound, serving string
	h.prepare = func(int) error { bound = readTestFile(t, h.pid); return nil }
	h.started = func() { serving = readTestFile(t, h.pid) }
	h.run()
	self := strconv.Itoa(os.Getpid()) + "\n"
	if ready := readTestFile(t, h.pid); bound != "(missing)" || serving != "(missing)" || ready != self {
		t.Errorf("pid file before every socket listens: %q, %q; when ready: %q, want %q", bound, serving, ready, self)
	}
	if !slices.Equal(h.pidFileBeforeWrite, []string{"(missing)"}) {
		t.Errorf("pid file when it was announced: %q", h.pidFileBeforeWrite)
	}
	h.stop()
	if got := readTestFile(t, h.pid); got != "(missing)" {
		t.Errorf("pid file after a clean exit: %q", got)
	}
	if got := h.recorded(); got != "prepare start close" {
		t.Errorf("calls: %s", got)
	}
	h.stderr.wait(t, "[notice] "+strings.TrimSpace(self)+"#"+strings.TrimSpace(self)+": exit\n")
}

func TestStartFails(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name     string
		sabotage func(h *harness)
		stderr   string // one expected line
	}{
		{"load", func(h *harness) { h.loadErr = &config.Error{Msg: `unknown directive "x"`, File: "f", Line: 3} }, `[emerg] #: unknown directive "x" in f:3`},
		{"bind", func(h *harness) { h.prepare = func(int) error { return errors.New("bind() failed") } }, "[emerg] #: bind() failed"},
		{"pid", func(h *harness) { h.cfg.PID = filepath.Join(h.dir, "no", "pid") }, `/no/pid" failed (2: No such file or directory)`},
		{"log", func(h *harness) {
			h.cfg.ErrorLogs = []config.ErrorLog{{Path: filepath.Join(h.dir, "no", "log"), Level: "error"}}
		}, "[emerg] #: open()"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			h := newHarness(t)
			tt.sabotage(h)
			h.startAsync()
			if err := h.waitExit(); err == nil {
				t.Error("Run succeeded, want an error")
			}
			pid := strconv.Itoa(os.Getpid())
			if got := h.stderr.String(); !strings.Contains(got, strings.ReplaceAll(tt.stderr, "#", pid+"#"+pid)) {
				t.Errorf("stderr: %s", got)
			}
			if tt.name != "pid" && strings.Contains(h.recorded(), "start") {
				t.Errorf("the balancer was started: %s", h.recorded())
			}
			if got := readTestFile(t, h.pid); got != "(missing)" {
				t.Errorf("pid file: %q", got)
			}
		})
	}
}

func TestMissingConfigShowsStarterConfig(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	h.loadErr = &config.Error{Msg: `open() "/x" failed (2: No such file or directory)`, Err: os.ErrNotExist}
	h.startAsync()
	if err := h.waitExit(); err == nil || !strings.Contains(h.stderr.String(), StarterConfig) {
		t.Errorf("error %v, stderr: %s", err, h.stderr)
	}
}

func TestReload(t *testing.T) {
	t.Parallel()
	h := newHarness(t).run()
	h.send(Reload)
	h.stderr.wait(t, "reconfiguring\n")
	h.send(Reload)
	h.stderr.wait(t, "generation 3 is active")
	if got := h.recorded(); got != "prepare start prepare start prepare start" {
		t.Errorf("calls: %s", got)
	}
	if strings.Contains(h.stderr.String(), "exited") {
		t.Errorf("a generation has exited before its last request:\n%s", h.stderr)
	}
	h.retire(2)
	h.stderr.wait(t, "generation 2 exited with code 0")
	h.retire(1)
	h.stderr.wait(t, "generation 1 exited with code 0")
	h.stop()
}

func TestFailedReloadKeepsOldConfig(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name     string
		sabotage func(h *harness)
		log      string
		calls    string
	}{
		{"load", func(h *harness) { h.loadErr = errors.New("load failed") }, "[emerg] #: load failed", "prepare start close"},
		{"bind", func(h *harness) { h.prepare = func(int) error { return errors.New("in use") } }, "[emerg] #: in use", "prepare start prepare close"},
		{"log", func(h *harness) { h.cfg.ErrorLogs = []config.ErrorLog{{Path: h.dir, Level: "error"}} }, "[emerg] #: open()", "prepare start close"},
		{"pid", func(h *harness) { h.cfg.PID = filepath.Join(h.dir, "no", "pid") }, "[emerg] #: open()", "prepare start prepare discard close"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			h := newHarness(t).run()
			h.editConfig(tt.sabotage)
			h.send(Reload)
			pid := strconv.Itoa(os.Getpid())
			h.stderr.wait(t, strings.ReplaceAll(tt.log, "#", pid+"#"+pid))
			h.stderr.wait(t, "the previous configuration stays active")
			if got := readTestFile(t, h.pid); got != pid+"\n" {
				t.Errorf("pid file: %q", got)
			}
			h.stop()
			if got := h.recorded(); got != tt.calls {
				t.Errorf("calls: %s, want %s", got, tt.calls)
			}
		})
	}
}

func TestStopDoesNotWaitForAReload(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	unblock := make(chan struct{})
	h.prepare = func(n int) error {
		if n > 1 {
			<-unblock
		}
		return nil
	}
	h.run()
	h.send(Reload)
	h.send(Reload)
	h.stop()
	close(unblock)
	select {
	case <-h.discarded:
	case <-time.After(testTimeout):
		t.Fatalf("the prepared generation was not discarded: %s", h.recorded())
	}
}

func TestQuit(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	last := make(chan struct{})
	h.drain = func(ctx context.Context) error {
		if _, bounded := ctx.Deadline(); bounded {
			return errors.New("bounded without worker_shutdown_timeout")
		}
		<-last
		return nil
	}
	h.run()
	h.send(Quit)
	h.stderr.wait(t, "gracefully shutting down")
	h.send(Reload)
	h.stderr.wait(t, "not reconfiguring")
	h.send(Quit)
	close(last)
	if err := h.waitExit(); err != nil {
		t.Errorf("Run: %v", err)
	}
	if got := h.recorded(); got != "prepare start drain close" {
		t.Errorf("calls: %s", got)
	}
}

func TestStopWhileQuitting(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	h.drain = func(ctx context.Context) error { select {} }
	h.run()
	h.send(Quit)
	h.stop()
}

func TestShutdownTimeout(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	h.cfg.WorkerShutdown = time.Millisecond
	h.drain = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	h.run()
	h.send(Quit)
	if err := h.waitExit(); err != nil {
		t.Errorf("Run: %v", err)
	}
	h.stderr.wait(t, "worker_shutdown_timeout expired")
}

// Upgrade commands change nothing if no binary can be started and none was.
func TestUpgradeCommandsWithoutNewProcess(t *testing.T) {
	t.Parallel()
	h := newHarness(t).run()
	h.send(Upgrade)
	h.stderr.wait(t, "cannot upgrade: ")
	h.send(StopAccepting)
	h.stderr.wait(t, "ignoring SIGWINCH")
	close(h.commands)
	if err := h.waitExit(); err != nil {
		t.Errorf("Run: %v", err)
	}
}

func TestReopen(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	log := filepath.Join(h.dir, "error.log")
	h.cfg.ErrorLogs = append(h.cfg.ErrorLogs, config.ErrorLog{Path: log, Level: "notice"})
	h.run()
	if err := os.Rename(log, log+".1"); err != nil {
		t.Fatal(err)
	}
	h.send(ReopenLogs)
	h.stderr.wait(t, "reopening logs\n")
	h.stop()
	if got := readTestFile(t, log); !strings.Contains(got, ": exit\n") {
		t.Errorf("the new file: %s", got)
	}
	if got := readTestFile(t, log+".1"); !strings.Contains(got, "reopening logs") || strings.Contains(got, ": exit\n") {
		t.Errorf("the old file: %s", got)
	}
}

func TestReloadMovesThePIDFileAndTheLog(t *testing.T) {
	t.Parallel()
	h := newHarness(t).run()
	moved := filepath.Join(h.dir, "moved.pid")
	log := filepath.Join(h.dir, "error.log")
	h.editConfig(func(h *harness) {
		h.cfg.PID = moved
		h.cfg.ErrorLogs = append(h.cfg.ErrorLogs[:1:1], config.ErrorLog{Path: log, Level: "notice"})
	})
	h.send(Reload)
	h.stderr.wait(t, "generation 2 is active")
	if readTestFile(t, h.pid) != "(missing)" || readTestFile(t, moved) != strconv.Itoa(os.Getpid())+"\n" {
		t.Errorf("old pid file: %q, new: %q", readTestFile(t, h.pid), readTestFile(t, moved))
	}
	h.stop()
	if got := readTestFile(t, moved); got != "(missing)" {
		t.Errorf("pid file after exit: %q", got)
	}
	if got := readTestFile(t, log); !strings.Contains(got, ": exit\n") {
		t.Errorf("the new log: %s", got)
	}
}

func TestPIDFileOfAnotherProcessStays(t *testing.T) {
	t.Parallel()
	h := newHarness(t).run()
	if err := os.WriteFile(h.pid, []byte("1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	h.stop()
	if got := readTestFile(t, h.pid); got != "1\n" {
		t.Errorf("pid file: %q", got)
	}
}
