package apiport

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/admin"
)

const timeout = time.Minute

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type testFeature struct{ admin.BaseFeature }

func (testFeature) Routes() []admin.Route {
	upload := admin.Endpoint[admin.File, int]{Method: "POST", Path: "/upload", Role: admin.RoleAdmin, MaxBodyBytes: admin.MaxFileBytes}
	events := admin.Endpoint[admin.None, admin.Stream]{Method: "GET", Path: "/events", Role: admin.RoleViewer}
	return []admin.Route{
		upload.Handle(func(_ *admin.Request, body admin.File) (int, error) { return len(body), nil }),
		events.Handle(func(*admin.Request, admin.None) (admin.Stream, error) { return admin.Stream{Close: func() {}}, nil }),
	}
}

type testServer struct {
	*Server
	t        *testing.T
	addr     netip.AddrPort
	logLines atomic.Int64
}

// newServer returns a server without sockets. The token of a role is "weir_" and its name.
func newServer(t *testing.T) *testServer {
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "localhost")
	check(t, err)
	chain, err := tlsconfig.ParseKeyPair(pair.Certificate, pair.Key)
	check(t, err)
	s := &testServer{t: t, addr: loopback.FreeAddr(t)}
	s.Server = New(Options{
		Table: admin.NewTable(nil, testFeature{}),
		Authenticate: func(_ context.Context, token string) (string, admin.Role, error) {
			if role, ok := admin.ParseRole(strings.TrimPrefix(token, admin.TokenPrefix)); ok {
				return "ci", role, nil
			}
			return "", "", admin.Errorf(admin.Unauthorized, "unknown token")
		},
		Certificate: func(context.Context, netip.Addr, string) (*tls.Certificate, error) { return chain, nil },
		Bind:        listen.Bind,
		Log:         errorlog.NewFuncLogger(errorlog.Debug, func(errorlog.Level, uint64, string) { s.logLines.Add(1) }),
	})
	t.Cleanup(func() { check(t, s.Close()) })
	return s
}

func startServer(t *testing.T) *testServer {
	s := newServer(t)
	s.listenOn(s.addr)
	check(t, s.Serve())
	return s
}

func listensOf(addrs ...netip.AddrPort) (list []config.APIListen) {
	for i, addr := range addrs {
		list = append(list, config.APIListen{Addr: addr, Pos: config.Pos{File: "weir.conf", Line: i + 1}})
	}
	return list
}

func (s *testServer) listenOn(addrs ...netip.AddrPort) {
	s.t.Helper()
	change, err := s.Prepare(listensOf(addrs...))
	check(s.t, err)
	change.Commit()
}

func dial(t *testing.T, addr netip.AddrPort) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr.String())
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	check(t, c.SetDeadline(time.Now().Add(timeout)))
	return c
}

func withTLS(c net.Conn) net.Conn { return tls.Client(c, &tls.Config{InsecureSkipVerify: true}) }

// send sends a request with the token of a role, and the rest of its text after the header Authorization.
func send(t *testing.T, c net.Conn, line, role, rest string) *http.Response {
	t.Helper()
	_, err := fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: lb1\r\nAuthorization: Bearer weir_%s\r\n%s", line, role, rest)
	check(t, err)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	check(t, err)
	return response
}

func expect(t *testing.T, response *http.Response, status int, text string) {
	t.Helper()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status || !strings.Contains(string(body), text) {
		t.Errorf("got %s %q, %v; want %d %q", response.Status, body, err, status, text)
	}
}

func expectServed(t *testing.T, c net.Conn) {
	t.Helper()
	expect(t, send(t, c, "GET /weir/2/access", "viewer", "\r\n"), http.StatusOK, `"role":"viewer"`)
}

func expectClosed(t *testing.T, r io.Reader) {
	t.Helper()
	if _, err := io.Copy(io.Discard, r); errors.Is(err, context.DeadlineExceeded) {
		t.Error("the connection is still open")
	}
}

func TestRequestsNeedTokenWithRole(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	upload := fmt.Sprintf("Content-Length: %d\r\n\r\n%s", 4<<20, strings.Repeat("x", 4<<20))
	for _, c := range []struct {
		line, role, rest string
		status           int
		text             string
	}{
		{"GET /api/weir/2/access", "operator", "\r\n", 200, `"name":"ci"`},
		{"POST /weir/2/upload", "admin", upload, 200, "4194304"},
		{"POST /weir/2/upload", "viewer", "\r\n", 403, "needs the role admin"},
		{"GET /weir/1/health", "admin", "\r\n", 404, "paths start with /weir/2/"},
		{"GET /", "nobody", "\r\n", 401, "unknown token"},
		{"OPTIONS *", "nobody", "\r\n", 401, "unknown token"},
		{"POST /weir/2/upload", "nobody", "Content-Length: 1000\r\n\r\n", 401, "unknown token"}, // the body never comes
		{"GET /weir/2/", "admin", "X: " + strings.Repeat("x", 2*maxHeaderBytes) + "\r\n\r\n", 431, ""},
	} {
		expect(t, send(t, withTLS(dial(t, s.addr)), c.line, c.role, c.rest), c.status, c.text)
	}
	expect(t, send(t, dial(t, s.addr), "DELETE /weir/2/tokens/ci", "admin", "\r\n"), http.StatusBadRequest, "use https://")
	if n := s.logLines.Load(); n != 2 {
		t.Errorf("%d log lines, want one for the three invalid tokens and one for plain HTTP", n)
	}
}

func TestSilentClientsCannotLockOutOthers(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	authenticated := withTLS(dial(t, s.addr))
	expectServed(t, authenticated)
	neighbor := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort("127.0.0.2:0"))}
	slow, err := neighbor.Dial("tcp", s.addr.String())
	check(t, err)
	defer slow.Close()
	for range maxConns + 10 {
		dial(t, s.addr)
	}
	expectServed(t, withTLS(dial(t, s.addr)))
	if n := len(s.conns.list()); n > maxConns+2 {
		t.Errorf("%d connections are open", n)
	}
	expectServed(t, withTLS(slow))
	expectServed(t, authenticated)
}

func TestSocketsFollowReloads(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	kept := withTLS(dial(t, s.addr))
	expectServed(t, kept)
	busy, err := net.Listen("tcp", loopback.FreeAddr(t).String())
	check(t, err)
	defer busy.Close()
	second := loopback.FreeAddr(t)
	failing := listensOf(second, busy.Addr().(*net.TCPAddr).AddrPort())
	if _, err := s.Prepare(failing); !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), "weir.conf:2") {
		t.Errorf("a port in use: %v", err)
	}
	check(t, Check(failing))
	s.listenOn(s.addr, second)
	expectServed(t, kept)
	s.listenOn(second)
	expectServed(t, withTLS(dial(t, second)))
	expectClosed(t, kept)
	if _, err := net.Dial("tcp", s.addr.String()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the removed port: %v", err)
	}
}

func TestPortChangesBetweenWildcardAndAddress(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	check(t, s.Serve())
	probe, err := net.Listen("tcp4", ":0")
	check(t, err)
	wildcard := netip.AddrPortFrom(netip.IPv4Unspecified(), probe.Addr().(*net.TCPAddr).AddrPort().Port())
	check(t, probe.Close())
	single := netip.AddrPortFrom(s.addr.Addr(), wildcard.Port())
	for _, addrs := range [][]netip.AddrPort{{single}, {wildcard}, {single}, {single, wildcard}} {
		s.listenOn(addrs...)
		expectServed(t, withTLS(dial(t, single)))
		if _, err := newServer(t).Prepare(listensOf(single)); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("another server beside %v: %v", addrs, err)
		}
	}
}

func TestConnectionsWaitDuringHandover(t *testing.T) {
	t.Parallel()
	old := startServer(t)
	events := send(t, withTLS(dial(t, old.addr)), "GET /weir/2/events", "viewer", "\r\n")
	old.Pause()
	expectClosed(t, events.Body)
	waiting := dial(t, old.addr)

	next := newServer(t)
	fd, err := syscall.Dup(int(old.Files()[0].Fd()))
	check(t, err)
	check(t, next.Inherit([]int{fd}))
	next.listenOn(old.addr)
	check(t, next.Serve())
	expectServed(t, withTLS(waiting))

	check(t, next.Close())
	waiting = dial(t, old.addr)
	check(t, old.Serve())
	expectServed(t, withTLS(waiting))
}
