package address

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/program"
	"github.com/weir-lb/weir/config"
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
	file, said := filepath.Join(dir, "hook"), filepath.Join(dir, "said")
	writeScript(t, file, `echo "$@" >>`+said, 0o755)
	v := config.VirtualIP{Prefix: netip.MustParsePrefix("10.0.0.9/24"), Run: file}
	h := newHooks()
	h.run(&v, "take", "eth0")
	h.run(&v, "release", "eth0")
	h.close()
	deadline := time.Now().Add(time.Minute)
	for {
		text, _ := os.ReadFile(said)
		if string(text) == "take 10.0.0.9 eth0\nrelease 10.0.0.9 eth0\n" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the program has heard %q", text)
		}
		<-time.After(10 * time.Millisecond)
	}
}

// TestHookInUpgrade checks that the hook does not run when a new process adopts an address, only at the final release.
func TestHookInUpgrade(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, said := filepath.Join(dir, "hook"), filepath.Join(dir, "said")
	writeScript(t, file, `echo "$@" >>`+said, 0o755)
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
	if text, err := os.ReadFile(said); string(text) != "release 10.0.0.1 eth0\n" {
		t.Errorf("the program has heard %q, %v", text, err)
	}
}

// TestCheckHook checks that root never runs a hook that another user could replace.
func TestCheckHook(t *testing.T) {
	t.Parallel()
	program.NeedRoot(t)
	dir := t.TempDir()
	good, loose, link, plain := filepath.Join(dir, "good"), filepath.Join(dir, "loose"), filepath.Join(dir, "link"), filepath.Join(dir, "plain")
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
		"": "", good: "", loose: "others than root may write", link: "symbolic link: name", plain: "is no program", filepath.Join(dir, "none"): "is not there",
		inner: "others than root may write",
	} {
		if got := checkHook(path); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}
