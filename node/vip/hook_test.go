package vip

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/program"
)

func writeScript(t *testing.T, path, script string, mode os.FileMode) {
	t.Helper()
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
	h := newHookRunner()
	h.enqueue(&v, "take", "eth0")
	h.enqueue(&v, "release", "eth0")
	h.close()
	<-h.done // close gives up after hookShutdownTimeout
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
		if err := h.agent.HandOver(15 * time.Second); err != nil {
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
