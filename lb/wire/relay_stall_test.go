package wire_test

import (
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/wire"
)

// newTestRelay returns an unstarted relay and the remote ends of its sockets.
func newTestRelay(t *testing.T) (x *wire.Relay, client, server *net.TCPConn) {
	t.Helper()
	relays, err := wire.NewRelayPool(host.Host{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = relays.Close() })
	near, client := streamPair(t)
	behind, server := streamPair(t)
	x = &wire.Relay{Client: &near.Socket, Server: &behind.Socket, OnDone: func() {
		_ = near.Close()
		_ = behind.Close()
	}}
	relays.Add(x)
	return x, client, server
}

// writeUntilBlocked writes until a write makes no progress for 100 ms.
func writeUntilBlocked(t *testing.T, c net.Conn) {
	t.Helper()
	for chunk := make([]byte, 64<<10); ; {
		_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		if n, err := c.Write(chunk); err != nil && !os.IsTimeout(err) {
			t.Fatal(err)
		} else if n == 0 {
			return
		}
	}
}

// A relay whose peers do not read uses no CPU and times out on schedule. The test is not parallel because it measures
// the process's CPU time.
func TestStalledRelayUsesNoCPU(t *testing.T) {
	testtier.Slow(t)
	x, client, server := newTestRelay(t)
	ended := make(chan struct{})
	x.IdleTimeout = time.Second
	x.OnDone = func() { close(ended) }
	if err := x.Start(); err != nil {
		t.Fatal(err)
	}
	writeUntilBlocked(t, client)
	writeUntilBlocked(t, server)
	used := func() time.Duration {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // cannot fail
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	select {
	case <-ended:
	case <-time.After(timeout):
		t.Fatal("timed out waiting for completion")
	}
	if took := used() - before; took > 100*time.Millisecond || x.Err != wire.ErrTimeout {
		t.Errorf("ended by %v, having taken %v", x.Err, took)
	}
}

// The last message of a server that closes during an upload reaches the client.
func TestServerCloseDuringUpload(t *testing.T) {
	x, client, server := newTestRelay(t)
	if err := x.Start(); err != nil {
		t.Fatal(err)
	}
	writeUntilBlocked(t, client)
	raw, err := server.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that the relay sees the message and the RST together
	_ = raw.Control(func(fd uintptr) { _, err = syscall.Write(int(fd), []byte("too long")) })
	if err := errors.Join(err, server.Close()); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(client); string(got) != "too long" {
		t.Errorf("%q, %v", got, err)
	}
}

// Data after a TCP urgent byte, as sent by telnet and FTP, is forwarded. As in nginx, the urgent byte is not.
func TestUrgentByte(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"a", strings.Repeat("a", 40<<10)} {
		x, client, server := newTestRelay(t)
		raw, err := client.SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		_, first := io.WriteString(client, before)
		_ = raw.Control(func(fd uintptr) { err = syscall.Sendto(int(fd), []byte("!"), syscall.MSG_OOB, nil) })
		_, last := io.WriteString(client, "behind")
		if err := errors.Join(first, err, last, x.Start()); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, len(before+"behind"))
		if n, err := io.ReadFull(server, got); err != nil || string(got) != before+"behind" {
			t.Errorf("received %d of %d bytes: %v", n, len(got), err)
		}
	}
}
