package vip

import (
	"context"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/program"
)

func writeScript(t *testing.T, path, script string, mode os.FileMode) {
	t.Helper()
	syscall.ForkLock.RLock() // a concurrent fork would keep the file open for writing, so that it could not be executed
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
}

// TestHook checks that the hook receives all events of an address in order, including the last one.
func TestHook(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "hook")
	output := filepath.Join(dir, "output")
	writeScript(t, file, `echo "$@" >>`+output, 0o755)
	v := config.VirtualIP{Prefix: netip.MustParsePrefix("10.0.0.9/24"), Run: file}
	h := newHookRunner(host.Host{})
	h.enqueue(hookCall{vip: &v, event: eventTake, iface: "eth0"})
	h.enqueue(hookCall{vip: &v, event: eventRelease, iface: "eth0"})
	h.close()
	h.running.Wait() // close gives up after hookShutdownTimeout
	const want = "take 10.0.0.9 eth0\nrelease 10.0.0.9 eth0\n"
	if got, _ := os.ReadFile(output); string(got) != want {
		t.Errorf("hook arguments: got %q, want %q", got, want)
	}
}

// TestHookInUpgrade checks that the hook does not run when a new process adopts an address, only at the final release.
func TestHookInUpgrade(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "hook")
	output := filepath.Join(dir, "output")
	writeScript(t, file, `echo "$@" >>`+output, 0o755)
	runSimulation(t, 1, 1, func(s *simNetwork) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		h := s.holder()
		if _, err := h.agent.HandOver(15 * time.Second); err != nil {
			t.Fatal(err)
		}
		s.addresses[0].Run = file
		s.start(h)
		s.expect("taken up", 5*time.Second, 0, 0)
	})
	if text, err := os.ReadFile(output); string(text) != "release 10.0.0.1 eth0\n" {
		t.Errorf("the hook received %q, %v", text, err)
	}
}

// TestFailedHookIsReportedAndMovesNothing checks an address that ARP announces, also across an upgrade.
func TestFailedHookIsReportedAndMovesNothing(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "hook")
	writeScript(t, file, "echo first >/dev/stderr; echo second; exit 3", 0o755)
	runSimulation(t, 3, 1, func(s *simNetwork) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		h := s.holder()
		before := h.agent.Status(0)
		if want := `take: exit status 3; output: "first\nsecond"`; before.HookProblem != want {
			t.Errorf("got %q, want %q", before.HookProblem, want)
		}
		state, err := h.agent.HandOver(15 * time.Second)
		if err != nil {
			t.Fatal(err)
		}
		s.startWith(h, func(o *Options) { o.Inherited = state })
		s.expect("upgraded", time.Minute, 0, 0)
		time.Sleep(hookProblemLifetime)
		s.checkOnly(h)
		if after := h.agent.Status(0); after != before {
			t.Errorf("got %+v, want %+v", after, before)
		}
	}, func(s *simNetwork) { s.addresses[0].Run = file })
}

// cloudCall returns a call of the hook of a virtual IP with "mode=cloud".
func cloudCall(file string) hookCall {
	return hookCall{vip: &config.VirtualIP{Cloud: true, Run: file}, event: eventTake}
}

// expectChildEnds passes a hook with a slow child to start, calls stop once the child runs, and waits for the child to end. A child that
// remained would move the address after another node has taken it.
func expectChildEnds(t *testing.T, start func(file string), stop func()) {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "hook")
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	writeScript(t, file, "sleep 60 >"+pipe+"; exit 0", 0o755)
	start(file)
	child, err := os.Open(pipe) // it waits for the child
	if err != nil {
		t.Fatal(err)
	}
	defer child.Close()
	stop()
	child.SetReadDeadline(time.Now().Add(hookTimeout / 2))
	if _, err := io.ReadAll(child); err != nil {
		t.Errorf("the child is still running: %v", err)
	}
}

func TestCanceledHookIsKilledWithItsChildren(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	expectChildEnds(t, func(file string) { go newHookRunner(host.Host{}).exec(ctx, cloudCall(file)) }, cancel)
}

func TestCloudHookEndsWithAKilledProcess(t *testing.T) {
	t.Parallel()
	const variable = "WEIR_TEST_HOOK"
	if file := os.Getenv(variable); file != "" {
		output, err := newHookRunner(host.Host{}).exec(t.Context(), cloudCall(file))
		t.Fatalf("the hook ended before the kill: %q, %v", output, err)
	}
	parent := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	start := func(file string) {
		parent.Env = append(parent.Environ(), variable+"="+file)
		if err := parent.Start(); err != nil {
			t.Fatal(err)
		}
	}
	expectChildEnds(t, start, func() {
		parent.Process.Kill()
		parent.Wait()
	})
}

// TestCheckHook checks that root never runs a hook that another user could replace.
func TestCheckHook(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	dir := t.TempDir()
	good := filepath.Join(dir, "good")
	loose := filepath.Join(dir, "loose")
	link := filepath.Join(dir, "link")
	plain := filepath.Join(dir, "plain")
	writeScript(t, good, "", 0o755)
	writeScript(t, loose, "", 0o757)
	writeScript(t, plain, "", 0o644)
	if err := os.Symlink(good, link); err != nil {
		t.Fatal(err)
	}
	foreign := filepath.Join(dir, "foreign")
	if err := os.Mkdir(foreign, 0o755); err != nil {
		t.Fatal(err)
	}
	inner := filepath.Join(foreign, "hook")
	writeScript(t, inner, "", 0o755)
	if err := os.Chown(foreign, 65534, 65534); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"":                         "",
		good:                       "",
		loose:                      "writable by other users",
		link:                       "symbolic link; use",
		plain:                      "not an executable file",
		filepath.Join(dir, "none"): "cannot find",
		inner:                      "writable by other users",
	} {
		if got := unsafeHookReason(path); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}
