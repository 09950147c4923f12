package protocols

import (
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestFINWithPartialHeaders checks that a FIN that arrives together with a part of the headers is noticed, also when the
// connection has already had its one idle probe.
func TestFINWithPartialHeaders(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	b := lbtest.Start(t, "events {} http { client_header_timeout 1h; server { listen 127.0.0.1:8080; } }")
	c := b.Dial("127.0.0.1:8080")
	c.Send("GET / HTTP/1.1\r\n")
	<-time.After(1200 * time.Millisecond) // the probe leaves no trace to wait for
	tcp := c.Conn.(*net.TCPConn)
	raw, err := tcp.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if failed := raw.Control(func(fd uintptr) { err = syscall.Sendto(int(fd), []byte("Host: a"), syscall.MSG_MORE, nil) }); failed != nil || err != nil {
		t.Fatal(failed, err)
	}
	if err := tcp.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	b.Errors.Await(t, "client prematurely closed connection")
}
