package main

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// corkedConn buffers writes until the next read.
type corkedConn struct {
	net.Conn
	out *bufio.Writer
}

func (c corkedConn) Write(p []byte) (int, error) { return c.out.Write(p) }

func (c corkedConn) Read(p []byte) (int, error) {
	if err := c.out.Flush(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// The relay must serve a request that arrives together with the end of the TLS handshake.
func TestBaselineServesRequestSentWithHandshake(t *testing.T) {
	testtier.Slow(t) // not parallel, or it could choose the same ports as TestConfigurations
	program.Require(t, "nginx")
	program.Require(t, "taskset")
	c := benchCase{name: "https", path: "/1k", key: ecdsa, baseline: true}
	b := &bench{dir: t.TempDir(), loadCPUs: "0", cases: []benchCase{c}}
	stop, err := b.prepare(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	in, err := baselineProxy().start(t.Context(), b.base, c, "0")
	if err != nil {
		t.Fatal(err)
	}
	defer in.stop()
	plain, err := net.Dial("tcp", in.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	plain.SetDeadline(time.Now().Add(10 * time.Second))
	conn := tls.Client(corkedConn{plain, bufio.NewWriter(plain)}, &tls.Config{InsecureSkipVerify: true})
	if _, err := io.WriteString(conn, c.requestHeader(in.addr)); err != nil {
		t.Fatal(err)
	}
	if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("%v, %v", resp, err)
	}
}
