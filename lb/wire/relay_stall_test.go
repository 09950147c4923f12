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

	"github.com/weir-lb/weir/lb/wire"
)

// relayed returns a relay that is yet to start, and the far ends of its sockets.
func relayed(t *testing.T) (x *wire.Relay, client, server *net.TCPConn) {
	t.Helper()
	relays, err := wire.NewRelays()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = relays.Close() })
	near, client := pair(t)
	behind, server := pair(t)
	x = &wire.Relay{Client: &near.Socket, Server: &behind.Socket, Ended: func() { _, _ = near.Close(), behind.Close() }}
	relays.Add(x)
	return x, client, server
}

// stuff writes until nothing has been taken for a tenth of a second.
func stuff(t *testing.T, c net.Conn) {
	t.Helper()
	for piece := make([]byte, 64<<10); ; {
		_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		if n, err := c.Write(piece); err != nil && !os.IsTimeout(err) {
			t.Fatal(err)
		} else if n == 0 {
			return
		}
	}
}

// A relay whose sides read nothing takes no processor time, and ends in its time. It runs alone, since the time is the process's.
func TestStalledRelayRests(t *testing.T) {
	x, client, server := relayed(t)
	ended := make(chan struct{})
	x.Patience, x.Ended = time.Second, func() { close(ended) }
	if err := x.Start(); err != nil {
		t.Fatal(err)
	}
	stuff(t, client)
	stuff(t, server)
	used := func() time.Duration {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // cannot fail
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	select {
	case <-ended:
	case <-time.After(patience):
		t.Fatal("it does not end")
	}
	if took := used() - before; took > 100*time.Millisecond || x.Err != wire.ErrTimeout {
		t.Errorf("ended by %v, having taken %v", x.Err, took)
	}
}

// A server that ends a session amid an upload is heard.
func TestLastWordsAmidUpload(t *testing.T) {
	x, client, server := relayed(t)
	if err := x.Start(); err != nil {
		t.Fatal(err)
	}
	stuff(t, client)
	raw, err := server.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that the relay hears of words and reset at once
	_ = raw.Control(func(fd uintptr) { _, err = syscall.Write(int(fd), []byte("too long")) })
	if err := errors.Join(err, server.Close()); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(client); string(got) != "too long" {
		t.Errorf("%q, %v", got, err)
	}
}

// What follows an urgent byte, as telnet and FTP send them, is passed on. The byte is not, as under nginx.
func TestUrgentByte(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"a", strings.Repeat("a", 40<<10)} {
		x, client, server := relayed(t)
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
		if n, err := io.ReadFull(server, got); string(got) != before+"behind" {
			t.Errorf("%d of %d bytes came: %v", n, len(got), err)
		}
	}
}
