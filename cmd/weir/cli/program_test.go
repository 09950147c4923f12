package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/process/pidfile"
)

func runWithOutput(h host.Host, args ...string) string {
	var out strings.Builder
	code := (&Program{Host: h, Version: "test", Stdout: &out, Stderr: &out}).Run(args)
	return fmt.Sprintf("%sexit %d", out.String(), code)
}

// fakeMachine has a control socket at every path, which responds to each request with an empty object.
type fakeMachine struct {
	host.Machine
	stopped   bool          // weir is not running
	postDelay time.Duration // how long a POST takes
}

func (m fakeMachine) Dial(context.Context, net.Dialer, string, string) (net.Conn, error) {
	if m.stopped {
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go m.respond(server)
	return client, nil
}

func (m fakeMachine) respond(conn net.Conn) {
	defer conn.Close()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, r.Body) // the client reports a broken connection
	if r.Method == http.MethodPost {
		<-time.After(m.postDelay) // simulated
	}
	fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
}

// runSimulated runs a command line on m, in fake time.
func runSimulated(t *testing.T, m fakeMachine, line string) (output string) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "weir.conf"), []byte("pid weir.pid; error_log stderr; events {} http {}"), 0o600); err != nil {
		t.Fatal(err)
	}
	const unusedPID = 1<<22 + 1 // above the kernel's largest pid
	if err := pidfile.Write(filepath.Join(dir, "weir.pid"), unusedPID); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(*testing.T) {
		output = runWithOutput(host.Simulated(m), append(strings.Fields(line), "-p", dir, "-c", "weir.conf")...)
	})
	return output
}

func TestCommandsUseOnlyTheirHost(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		line    string
		stopped bool
		want    string
	}{
		{"-e stderr -s reload", false, "exit 0"},
		{"-e stderr -s reopen", false, "exit 0"},
		{"-e stderr -s reload", true, "cannot send signal 1 on a simulated machine"},
		{"-e stderr -s stop", false, "cannot send signal 15 on a simulated machine"},
		{"cluster transfer", true, "Connection refused"},
		{"", true, "cannot start a node"},
	} {
		if got := runSimulated(t, fakeMachine{stopped: test.stopped}, test.line); !strings.Contains(got, test.want) {
			t.Errorf("weir %s: got %q, want %q", test.line, got, test.want)
		}
	}
}

// TestUpgradeOutlastsCommandTimeout checks that --watch may be longer than the timeout that other commands have.
func TestUpgradeOutlastsCommandTimeout(t *testing.T) {
	t.Parallel()
	if got := runSimulated(t, fakeMachine{postDelay: 10 * time.Minute}, "upgrade --watch 10m"); !strings.HasSuffix(got, "exit 0") {
		t.Error(got)
	}
}
