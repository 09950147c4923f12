package control_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/backup"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/servers"
)

// TestClient checks the client against the routes, and its error when no server is listening.
func TestClient(t *testing.T) {
	t.Parallel()
	path, node, _ := serveFake(t)
	checkClient(t, path, node)
}

// The command line is newer than the running weir between the installation of a binary and the upgrade.
func TestClientOfWeirWithOnlyVersion1(t *testing.T) {
	t.Parallel()
	path, node, _ := serveFake(t)
	old := serveOnlyVersion1(t, path)
	checkClient(t, old, node)

	c := controltest.NewClient(old)
	if list, err := c.Members(t.Context()); err != nil || list[0].State != "up" || list[0].Role != admin.RoleLeader {
		t.Errorf("%+v, %v", list, err)
	}
	node.takeCalls()
	c.Reason = "new disk"
	if _, err := c.EditServer(t.Context(), "a", "b", servers.ServerEdit{AdminState: new("drain"), Reason: "x"}); err != nil {
		t.Error(err)
	}
	if calls := node.takeCalls(); !slices.Equal(calls, []string{`edit in "a": b [], order drain "x", timeout -1ns`}) {
		t.Errorf("%q", calls)
	}
	if _, err := servers.SearchEndpoint.Call(t.Context(), c, nil); !control.IsUnsupported(err) {
		t.Errorf("an operation that version 1 lacks: got %v", err)
	}
	// The refusal of version 2 must arrive although the body is not read. The fake node then lacks the operation.
	if _, err := backup.RestoreEndpoint.Send(t.Context(), c, nil, make(admin.File, 4<<20)); !control.IsUnsupported(err) {
		t.Errorf("a large body: got %v", err)
	}
}

// serveOnlyVersion1 returns a socket that refuses /v2/ as released versions do, and forwards the rest to the socket at path.
func serveOnlyVersion1(t *testing.T, path string) string {
	l, err := net.Listen("unix", path+".old")
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "weir"})
	proxy.Transport = httpClient(t, path).Transport
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			http.Error(w, `{"error":{"code":"UnsupportedVersion","text":"this weir serves /v1/"}}`, http.StatusNotFound)
			return
		}
		body, _ := io.ReadAll(r.Body) // a truncated body fails the test's request
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.Header.Del("Expect")
		if len(body) > admin.MaxRequestBodyBytes {
			r.Body = http.NoBody
			r.ContentLength = 0
		}
		proxy.ServeHTTP(w, r)
	}))
	_ = server.Listener.Close() // the unused TCP listener
	server.Listener = l
	server.Start()
	t.Cleanup(server.Close)
	return path + ".old"
}

func checkClient(t *testing.T, path string, node *fakeNode) {
	c := controltest.NewClient(path)
	ctx := t.Context()
	s, err := c.Status(ctx)
	if err != nil || s.Cluster.Leader.String() != "lb1" || s.Applied != 7 {
		t.Errorf("%+v, %v", s, err)
	}
	if m, err := c.Members(ctx); err != nil || len(m) != 1 || m[0].Name != "lb1" {
		t.Errorf("%+v, %v", m, err)
	}
	if list, err := c.Upstreams(ctx); err != nil || len(list) != 1 || *list[0].Servers[0].Weight != 2 {
		t.Errorf("%+v, %v", list, err)
	}
	if u, err := c.Upstream(ctx, "a/b"); err != nil || u.Name != "a/b" {
		t.Errorf("%+v, %v", u, err)
	}
	var f *admin.Error
	if _, err := c.Upstream(ctx, "c"); !errors.As(err, &f) || f.Error() != `upstream "c" not found; choose from: a/b` {
		t.Errorf("%v", err)
	}
	o, err := c.AddServer(ctx, "a/b", servers.AddServerRequest{Server: "unix:/a b?c"})
	if err != nil || o.Index != 8 || len(o.RequestID) != 32 {
		t.Errorf("%+v, %v", o, err)
	}
	c.LinearizableReads = true
	c.RequestID = strings.Repeat("0", 32)
	if o, err := c.LookupWriteResult(ctx, c.RequestID); err != nil || o.Index != 5 {
		t.Errorf("%+v, %v", o, err)
	}
	want := []string{`add to "a/b": unix:/a b?c [], timeout -1ns`, "catch up"}
	if calls := node.takeCalls(); !slices.Equal(calls, want) {
		t.Errorf("%q", calls)
	}
	if _, err := c.RemoveServer(ctx, "misty", "x"); !errors.As(err, &f) || f.Code != admin.OutcomeUnknown || f.RequestID != c.RequestID {
		t.Errorf("%v", err)
	}
	var unreachable *control.UnreachableError
	c.SocketPath += "none"
	if _, err := c.Leave(ctx); !errors.As(err, &unreachable) || !strings.HasSuffix(err.Error(), "failed (2: No such file or directory): is weir running?") {
		t.Errorf("%v", err)
	}
}

// TestGettersReturnDecodedValue guards against "return v, decode(&v)", which Go may evaluate in either order.
func TestGettersReturnDecodedValue(t *testing.T) {
	t.Parallel()
	path, _, _ := serveFake(t)
	c := controltest.NewClient(path)
	ctx := t.Context()
	check := func(v any, err error) {
		t.Helper()
		if err != nil || reflect.ValueOf(v).IsZero() {
			t.Errorf("got %#v, %v; want the decoded response", v, err)
		}
	}
	check(c.Status(ctx))
	check(c.Members(ctx))
	check(c.Upstreams(ctx))
	check(c.Upstream(ctx, "a/b"))
	check(c.LookupWriteResult(ctx, strings.Repeat("0", 32)))
	check(lifecycle.NodeProcessEndpoint.Call(ctx, c, admin.Params{"node": "lb1"}))
	check(c.Leave(ctx))
}

func TestWriteWithoutResponseHasUnknownOutcome(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = c.Read(make([]byte, 1))
			_ = c.Close()
		}
	}()
	_, err = controltest.NewClient(path).RemoveServer(context.Background(), "u", "s")
	var f *admin.Error
	if !errors.As(err, &f) || f.Code != admin.OutcomeUnknown || admin.CheckRequestID(f.RequestID) != nil {
		t.Errorf("%v", err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
