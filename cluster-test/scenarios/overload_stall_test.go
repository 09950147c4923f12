package scenarios

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

// startSmallSite starts weir with HTTP/3 and the given limits. /files/large is larger than any socket buffer.
func startSmallSite(t *testing.T, files int, env string) *site {
	t.Helper()
	s := startSite(t, testbuild.Weir(t), &overload{files: files, env: env, http3: true})
	for name, size := range map[string]int64{"large": 1 << 30, "small": 2} {
		f, err := os.Create(filepath.Join(s.dir, name))
		if err == nil {
			err = errors.Join(f.Truncate(size), f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func (s *site) dialTCP(addr, text string) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	io.WriteString(conn, text) //nolint:errcheck // it may have been shed already
}

// dialQUIC opens a connection with small windows, sends text on each of n streams, and never reads.
func (s *site) dialQUIC(n int, text string, endStream bool) *quic.Conn {
	config := &quic.Config{HandshakeIdleTimeout: harness.Timeout, MaxIdleTimeout: 10 * harness.Timeout, InitialStreamReceiveWindow: 4096}
	conn, err := quic.DialAddr(s.t.Context(), s.secure, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h3"}}, config)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.CloseWithError(0x100, "") })
	for range n {
		stream, err := conn.OpenStream()
		if err != nil {
			break // it has been shed already
		}
		io.WriteString(stream, text) //nolint:errcheck // likewise
		if endStream {
			stream.Close()
		}
	}
	return conn
}

// h2FileRequests returns the start of an HTTP/2 connection that requests /files/large 128 times.
func h2FileRequests() string {
	h2 := "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + h2Frame(http2.FrameSettings, 0, 0, "")
	for i := range uint32(128) {
		h2 += h2Frame(http2.FrameHeaders, http2.FlagEndHeaders|http2.FlagEndStream, 2*i+1, "\x82\x86\x04\x0c/files/large\x01\x01a")
	}
	return h2
}

// awaitLog waits for a message in the error log.
func (s *site) awaitLog(message string) {
	s.t.Helper()
	isLogged := func() bool { return strings.Contains(s.errorLog(), message) }
	lbtest.Await(s.t, isLogged, func() string { return "no " + message + " in:\n" + s.errorLog() })
}

func (s *site) errorLog() string {
	text, _ := os.ReadFile(filepath.Join(s.dir, "logs", "error.log")) // a missing file is an empty log
	return string(text)
}

// checkServesNewClients fetches a file and a backend's page on new connections. An overloaded machine may need several
// attempts, but not as long as it takes stalled clients to time out.
func (s *site) checkServesNewClients() {
	s.t.Helper()
	h3 := &http3.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer h3.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 30*time.Second)
	defer cancel()
	for _, c := range []struct {
		origin    string
		transport http.RoundTripper
	}{{"https://" + s.secure, h3}, {"http://" + s.plain, &http.Transport{DisableKeepAlives: true}}} {
		for _, path := range []string{"/files/small", "/"} {
			var failures []string
			isServed := func() bool {
				_, err := harness.GetBody(ctx, &http.Client{Transport: c.transport}, c.origin+path)
				failures = slices.Compact(append(failures, fmt.Sprint(err)))
				return err == nil
			}
			lbtest.Await(s.t, isServed, func() string { return fmt.Sprintf("%s%s: %q\n%s", c.origin, path, failures, s.errorLog()) })
		}
	}
}

// Clients that request more files than weir can open, and never read them, do not keep others out.
func TestStalledReadersDoNotBlockNewClients(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, c := range []struct {
		name  string
		conns int
		stall func(*site)
	}{
		{"HTTP1", 150, func(s *site) { s.dialTCP(s.plain, "GET /files/large HTTP/1.1\r\nHost: a\r\n\r\n") }},
		{"HTTP2", 3, func(s *site) { s.dialTCP(s.h2c, h2FileRequests()) }},
		{"HTTP3", 3, func(s *site) { s.dialQUIC(128, lbtest.HTTP3Request("GET /files/large"), true) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := startSmallSite(t, 256, "")
			for range c.conns {
				c.stall(s)
			}
			s.awaitLog("open files are not enough")
			s.checkServesNewClients()
		})
	}
}

// HTTP/3 has no more connections than TCP could have.
func TestHTTP3ConnectionsAreBounded(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const files = 128
	s := startSmallSite(t, files, "")
	var conns []*quic.Conn
	for range 2 * files {
		conns = append(conns, s.dialQUIC(0, "", false))
	}
	isBounded := func() bool {
		conns = slices.DeleteFunc(conns, func(c *quic.Conn) bool { return c.Context().Err() != nil })
		return len(conns) <= files
	}
	lbtest.Await(t, isBounded, func() string { return fmt.Sprint(len(conns), " connections are open") })
	s.checkServesNewClients()
}

// Streams that never become requests, or whose responses are never read, stay within the memory limit.
func TestStalledStreamsStayWithinMemoryLimit(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const limit = 64 << 20
	t.Run("HTTP3 streams of one byte", func(t *testing.T) {
		s := startSmallSite(t, 0, fmt.Sprint("GOMEMLIMIT=", limit))
		for range 80 {
			s.dialQUIC(128, "\x01", false)
		}
		s.checkServesNewClients()
		if used := s.memory(); used.private > limit*3/2 {
			t.Error(used)
		}
	})
	t.Run("HTTP2 responses", func(t *testing.T) {
		s := startSmallSite(t, 0, fmt.Sprint("GOMEMLIMIT=", limit))
		for range 16 {
			s.dialTCP(s.h2c, h2FileRequests())
		}
		s.awaitLog("of memory are not enough")
		lbtest.Await(t, func() bool { return s.memory().private < limit }, func() string { return s.memory().String() })
		s.checkServesNewClients()
	})
}
