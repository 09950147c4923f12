package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestNodeDrain checks that a draining node directs clients elsewhere but still serves them, and that the command waits
// for the last one.
func TestNodeDrain(t *testing.T) {
	t.Parallel()
	s := newInstance(t)
	s.write("one", "", "location = /ready { ready; }")
	s.start()
	dial := func() (net.Conn, *bufio.Reader) {
		conn, err := net.Dial("unix", s.socket)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn, bufio.NewReader(conn)
	}
	ask := func(conn net.Conn, r *bufio.Reader, line string) (status int, closes bool) {
		if _, err := io.WriteString(conn, line+" HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		response, err := http.ReadResponse(r, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, response.Body) // its length has been checked
		return response.StatusCode, response.Close
	}
	idle, idleReader := dial()
	if status, closes := ask(idle, idleReader, "GET /"); status != 200 || closes {
		t.Errorf("before: %d, closes: %v", status, closes)
	}
	slow, slowReader := dial()
	if _, err := io.WriteString(slow, "GET /"); err != nil {
		t.Fatal(err)
	}
	drain := exec.CommandContext(t.Context(), weirPath(t), "node", "drain", "-c", s.conf)
	told, err := drain.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	drain.Stderr = os.Stderr
	if err := drain.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(told)
	if first, err := lines.ReadString('\n'); !strings.HasPrefix(first, "draining; left are ") {
		t.Errorf("it tells %q, %v", first, err)
	}
	fresh, freshReader := dial()
	if status, closes := ask(fresh, freshReader, "GET /"); status != 200 || !closes {
		t.Errorf("who comes while it drains: %d, closes: %v", status, closes)
	}
	probe, probeReader := dial()
	if status, _ := ask(probe, probeReader, "GET /ready"); status != 503 {
		t.Errorf("ready: %d", status)
	}
	if _, err := idleReader.ReadByte(); err != io.EOF {
		t.Errorf("the idle connection: %v", err)
	}
	if status, closes := ask(slow, slowReader, ""); status != 200 || !closes {
		t.Errorf("the request that had begun: %d, closes: %v", status, closes)
	}
	rest, err := io.ReadAll(lines)
	if err != nil || !strings.Contains(string(rest), "no client is left\nnext: ") || drain.Wait() != nil {
		t.Errorf("it ends with %q, %v", rest, err)
	}
	if text, code := s.weir("status"); code != exitUnhealthy {
		t.Errorf("weir status: exit code %d, %s", code, text)
	}
	if text, code := s.weir("node", "up"); code != 0 {
		t.Errorf("exit code %d, %s", code, text)
	}
	again, againReader := dial()
	for _, line := range []string{"GET /ready", "GET /"} {
		if status, closes := ask(again, againReader, line); status != 200 || closes {
			t.Errorf("%s after all: %d, closes: %v", line, status, closes)
		}
	}
}
