package control_test

import (
	"context"
	"errors"
	"net"
	"net/http"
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

// The command line is newer than the running weir between the installation of a binary and the upgrade.
func TestClientExplainsWhatTheNodeLacks(t *testing.T) {
	t.Parallel()
	path, _, _ := serveFake(t)
	c := controltest.NewClient(path)
	const advice = "if the running weir is older than this command, upgrade it first"
	_, routeErr := servers.SearchEndpoint.Call(t.Context(), c, nil)
	_, paramErr := servers.ListEndpoint.Call(t.Context(), c, admin.Params{"new": "1"})
	fieldErr := c.Do(t.Context(), servers.AddEndpoint.Spec(), admin.Params{"upstream": "a"}, map[string]int{"new": 1}, new(admin.Result))
	for _, err := range []error{routeErr, paramErr, fieldErr} {
		if err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("got %v, want the advice to upgrade", err)
		}
	}
	_, err := admin.WriteResultEndpoint.Call(t.Context(), c, admin.Params{"request_id": strings.Repeat("ab", 16)})
	if admin.CodeOf(err) != admin.NotFound || strings.Contains(err.Error(), advice) {
		t.Errorf("a missing object: got %v", err)
	}
}

func TestClientOfWeirWithoutVersion2(t *testing.T) {
	t.Parallel()
	path, _, _ := serveFake(t)
	l, err := net.Listen("unix", path+".old")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error":{"code":"UnsupportedVersion","text":"this weir serves /v1/"}}`, http.StatusNotFound)
	})}
	go server.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
	// The refusal must arrive although the body is not read.
	_, err = backup.RestoreEndpoint.Send(t.Context(), controltest.NewClient(path+".old"), nil, make(admin.File, 4<<20))
	if admin.CodeOf(err) != admin.UnsupportedVersion || !strings.Contains(err.Error(), "stop weir on all nodes, install this version") {
		t.Errorf("got %v", err)
	}
}
