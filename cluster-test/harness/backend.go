package harness

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/internal/testing/loopback"
)

// StartNamedBackend starts a backend that responds with its name, and returns its address.
func StartNamedBackend(t *testing.T, name string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Server", name) }))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

// LargePage is the response to /large.
var LargePage = bytes.Repeat([]byte("x"), 1<<20)

// ListenTCP listens on a free loopback port until the test ends.
func ListenTCP(t *testing.T) *net.TCPListener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener)
}

// RespondUnavailable is a handler that responds with status 503.
func RespondUnavailable(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "maintenance", http.StatusServiceUnavailable)
}

// StartBackendsOnOnePort starts backends on the same port of several loopback addresses. Each responds with its
// address.
func StartBackendsOnOnePort(t *testing.T, hosts ...string) (port string, conns func(host string) int64) {
	t.Helper()
	port = fmt.Sprint(loopback.FreeAddr(t).Port()) // free on all addresses
	counts := map[string]*atomic.Int64{}
	for _, host := range hosts {
		ln, err := net.Listen("tcp", net.JoinHostPort(host, port))
		if err != nil {
			t.Fatal(err)
		}
		opened := &atomic.Int64{}
		counts[host] = opened
		server := &http.Server{
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, host) }),
			ConnState: func(_ net.Conn, s http.ConnState) {
				if s == http.StateNew {
					opened.Add(1)
				}
			},
		}
		ended := make(chan struct{})
		go func() { defer close(ended); _ = server.Serve(ln) }() // returns on Close
		t.Cleanup(func() { _ = server.Close(); <-ended })
	}
	return port, func(host string) int64 { return counts[host].Load() }
}
