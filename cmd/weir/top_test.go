package main

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/golden"
	"github.com/weir-lb/weir/cluster-test/program"
	"github.com/weir-lb/weir/node/control"
)

// twoSamples returns samples one second apart, for an upstream with 30 servers.
func twoSamples() (before, now sample) {
	at := time.Date(2026, 12, 18, 14, 3, 7, 0, time.Local)
	make := func(n uint64) sample {
		servers := []control.Server{{ID: "1", Peers: []control.Peer{
			{Addr: "10.0.1.1:80", State: "up", Requests: 1000 * n, Replies: 1000 * n, ResponseMS: int64(12500 * n), Active: 2},
			{Addr: "10.0.1.2:80", State: "unhealthy", Why: "status 503", Requests: 5, Errors: 3 * n, Since: at},
		}}}
		for range 28 {
			servers = append(servers, control.Server{ID: "2", Peers: []control.Peer{{Addr: "a-server-with-quite-a-long-name.example.com:8080", State: "up"}}})
		}
		m := sample{at: at.Add(time.Duration(n) * time.Second), statusReport: statusReport{upstreams: []control.Upstream{{Name: "app", Queued: 4, Servers: servers}}}}
		m.Version, m.Traffic = "0.1", control.TrafficStatus{Accepted: int64(7 * n), Active: 40, Idle: 30, Requests: int64(123456 * n), Busy: 10}
		m.findProblems(m.at)
		return m
	}
	return make(1), make(2)
}

// TestTop checks the output on an 80-column terminal.
func TestTop(t *testing.T) {
	t.Parallel()
	before, now := twoSamples()
	v := topView{f: diffSamples(&before, &now)}
	var screen strings.Builder
	draw := func(keys ...string) string {
		for _, key := range keys {
			if !v.handleKey(key) {
				t.Errorf("%q ends it", key)
			}
		}
		screen.Reset()
		if err := v.draw(bufio.NewWriter(&screen), 80, 12); err != nil {
			t.Fatal(err)
		}
		plain := strings.NewReplacer("\x1b[H", "", "\x1b[K", "", "\x1b[7m", "", "\x1b[0m", "", "\r", "").Replace(screen.String())
		for line := range strings.Lines(plain) {
			if n := len([]rune(strings.TrimSuffix(line, "\n"))); n > 80 {
				t.Errorf("%d columns: %s", n, line)
			}
		}
		if n := strings.Count(plain, "\n"); n != 11 {
			t.Errorf("%d lines", n+1)
		}
		return plain + "\n"
	}
	out := draw() + "\n" + draw("\x1b[B", "j", "\x1b[A") + "\n" + draw(" ", " ", " ", " ", " ", " ", " ")
	golden.Compare(t, "testdata/top.txt", out)
	if v.handleKey("q") {
		t.Error("q does not end it")
	}
}

// TestCounterReset checks that no rate is negative after weir restarts.
func TestCounterReset(t *testing.T) {
	t.Parallel()
	before, now := twoSamples()
	f := diffSamples(&now, &before)
	if f.Requests != 123456/0.001 || f.Groups[0].Servers[0].Requests < 0 {
		t.Errorf("%+v", f)
	}
}

// TestTopOnTerminal checks that top handles keys and restores the terminal.
func TestTopOnTerminal(t *testing.T) {
	t.Parallel()
	socket := serveFakeNode(t)
	cmd := exec.CommandContext(t.Context(), program.Need(t, "script"), "-qec", weirPath(t)+" top --socket "+socket, os.DevNull)
	keys, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	screen, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var seen strings.Builder
	buf := make([]byte, 4096)
	for pressed := false; ; {
		n, err := screen.Read(buf)
		seen.Write(buf[:n])
		if err != nil {
			break
		}
		if !pressed && strings.Contains(seen.String(), "10.0.1.4:80") {
			pressed = true
			if _, err := keys.Write([]byte("jq")); err != nil { // two keys in one read, as on a slow machine
				t.Fatal(err)
			}
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if text := seen.String(); !strings.HasPrefix(text, "\x1b[?1049h") || !strings.HasSuffix(text, "\x1b[?1049l") {
		t.Errorf("%q", text)
	}
}
