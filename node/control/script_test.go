package control_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
)

// serveFake serves a fake node on a socket in a temporary directory.
func serveFake(t *testing.T) (path string, node *fakeNode, logged func() []string) {
	t.Helper()
	node = &fakeNode{}
	var mu sync.Mutex
	var lines []string
	dir, err := os.MkdirTemp("", "weir") // socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path = control.SocketPath(dir)
	s, err := control.Open(control.Options{Path: path, Table: node.table(), Log: func(text string) {
		mu.Lock()
		defer mu.Unlock()
		lines = append(lines, text)
	}})
	if err != nil {
		t.Fatal(err)
	}
	s.Serve()
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(path); !os.IsNotExist(err) {
			t.Errorf("the socket is still there: %v", err)
		}
	})
	return path, node, func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(lines)
	}
}

func httpClient(t *testing.T, path string) *http.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	client := &http.Client{Transport: &http.Transport{DialContext: dial}}
	t.Cleanup(client.CloseIdleConnections)
	return client
}

// TestRoutes runs a script that lists requests, the resulting calls to the node, and the responses.
func TestRoutes(t *testing.T) {
	t.Parallel()
	path, node, logged := serveFake(t)
	file := filepath.Join("testdata", "routes.txt")
	script, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	client := httpClient(t, path)
	var out bytes.Buffer
	for line := range strings.Lines(string(script)) {
		line = strings.TrimSpace(line)
		if requestLine, ok := strings.CutPrefix(line, "> "); ok {
			fmt.Fprintf(&out, "> %s\n", requestLine)
			sendScriptRequest(t, client, requestLine, node, &out)
		} else if line == "" || line[0] == '#' {
			fmt.Fprintln(&out, line)
		}
	}
	for _, text := range logged() {
		fmt.Fprintf(&out, "! %s\n", text)
	}
	golden.Compare(t, file, out.String())
}

// sendScriptRequest sends "METHOD PATH [BODY]" and writes the result to out.
func sendScriptRequest(t *testing.T, client *http.Client, requestLine string, node *fakeNode, out io.Writer) {
	t.Helper()
	method, rest, _ := strings.Cut(requestLine, " ")
	path, body, _ := strings.Cut(rest, " ")
	if body == "(long)" {
		body = `{"server":"` + strings.Repeat("a", admin.MaxRequestBodyBytes) + `"}`
	}
	r, err := http.NewRequest(method, "http://weir"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set(admin.HeaderRequestID, strings.Repeat("ab", 16))
	if strings.Contains(path, "badname") {
		r.Header.Set(admin.HeaderRequestID, "AB")
	}
	response, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if err := response.Body.Close(); err != nil {
		t.Fatal(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, call := range node.takeCalls() {
		fmt.Fprintf(out, "  %s\n", call)
	}
	fmt.Fprintf(out, "%d", response.StatusCode)
	for _, name := range []string{admin.HeaderCommitIndex, admin.HeaderAppliedIndex, "Retry-After", "Allow"} {
		if value := response.Header.Get(name); value != "" {
			fmt.Fprintf(out, " %s:%s", name, value)
		}
	}
	fmt.Fprintf(out, " %s", text)
}
