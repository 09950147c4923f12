package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/bundle"
)

// subprocessEnvVar makes the test binary act as the subprocess of a trial.
const subprocessEnvVar = "PREFLIGHT_TEST_SUBPROCESS"

func TestMain(m *testing.M) {
	switch os.Getenv(subprocessEnvVar) {
	case "":
		os.Exit(m.Run())
	case "hang":
		_, _ = io.Copy(io.Discard, os.Stdin)
	case "panic":
		panic("a bug")
	default:
		if err := RunSubprocess(os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}

// newTrial returns the trial of a version on a node whose own file exists only in memory and has a wildcard include.
func newTrial(t *testing.T, subprocess, text string) *Trial {
	t.Helper()
	dir := t.TempDir()
	options := config.Options{File: filepath.Join(dir, "weir.conf")}
	files := map[string]string{
		options.File:                      "cluster { name c; secret s; data data; } include *.local;",
		filepath.Join(dir, "ports.local"): "shared_config { ports 8080; }",
	}
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		defer os.Remove(name)
	}
	local, err := config.Load(options)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), subprocessEnvVar+"="+subprocess)
	return &Trial{
		Command:     cmd,
		LoadOptions: options,
		Local:       local,
		Version:     &bundle.Bundle{Dir: "/site", Main: "site.conf", Files: []bundle.File{{Name: "site.conf", Data: []byte(text)}}},
		ReadFile:    config.ReadFile,
		Budget:      Budget{Bytes: 64 << 20, LimitedBy: "the test"},
		Timeout:     time.Minute,
		IsMemoryLow: func() bool { return false },
	}
}

const smallVersion = "http { server { listen 8080; } }"

// largeVersion takes about 160 MB, for its hash ring.
const largeVersion = "http { upstream u { hash $uri consistent; server 127.0.0.1:1 weight=60000; server 127.0.0.1:2 weight=60000; } }"

func TestTrial(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, subprocess, text, want string
		change                       func(*Trial)
	}{
		{name: "valid", text: smallVersion, want: "<nil>"},
		{name: "no memory to spare", text: smallVersion, want: "<nil>", change: func(t *Trial) { t.Budget.Bytes = -1 }},
		{name: "own file applies", text: "http { server { listen 8081; } }", want: "8081"},
		{name: "does not compile", text: "http { server { listen 8080; location ~ ( { } } }", want: "/site/site.conf:1"},
		{name: "crash", subprocess: "panic", want: "crashed the process that tests it (exit status 2): panic: a bug"},
		{name: "too slow", subprocess: "hang", want: "did not load within 1ms", change: func(t *Trial) { t.Timeout = time.Millisecond }},
		{name: "no binary", want: ErrNotStarted.Error(), change: func(t *Trial) { t.Command.Path = "/proc/self/absent" }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			trial := newTrial(t, cmp.Or(tt.subprocess, "load"), tt.text)
			if tt.change != nil {
				tt.change(trial)
			}
			loadBytes, err := trial.Run(t.Context())
			if !strings.Contains(fmt.Sprint(err), tt.want) || (err == nil && loadBytes == 0) {
				t.Errorf("got %d bytes and %v, want %q", loadBytes, err, tt.want)
			}
		})
	}
}

func TestTrialEndsWhenTheNodeRunsLowOnMemory(t *testing.T) {
	t.Parallel()
	trial := newTrial(t, "load", largeVersion)
	trial.Budget.Bytes = 1 << 30
	trial.IsMemoryLow = func() bool { return true }
	if _, err := trial.Run(t.Context()); !strings.Contains(fmt.Sprint(err), "about to run out of memory") {
		t.Errorf("got %v", err)
	}
}

func TestTooLargeVersionIsTriedAgainOnlyWithMoreMemory(t *testing.T) {
	t.Parallel()
	var results TrialResults
	budget := Budget{Bytes: 100 << 20}
	results.Record("large", budget, budget.errExceededByLoad())
	results.Record("unresolved", budget, errors.New("host not found"))
	if known, err := results.Find("large", Budget{Bytes: 105 << 20}); !known || err == nil {
		t.Errorf("with about the same budget: got %t, %v", known, err)
	}
	for digest, bytes := range map[string]int64{"large": 120 << 20, "unresolved": 100 << 20} {
		if known, _ := results.Find(digest, Budget{Bytes: bytes}); known {
			t.Errorf("%s is not tried again", digest)
		}
	}
}

// Only a file in the network poller has deadlines.
func TestSubprocessWaitsInPoller(t *testing.T) {
	t.Parallel()
	var pipe [2]int
	if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(pipe[1])
	f, err := openPollable(pipe[0])
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.SetReadDeadline(time.Now()); err != nil {
		t.Error(err)
	}
}
