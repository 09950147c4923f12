package connpool_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// A connection reports both addresses, carries data both ways and supports half-close.
func TestTCP(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"127.0.0.1:0", "[::1]:0", "[::ffff:127.0.0.1]:0"} {
		t.Run(host, func(t *testing.T) {
			t.Parallel()
			ln, err := net.Listen("tcp", host)
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			at := netip.MustParseAddrPort(ln.Addr().String())
			written := netip.AddrPortFrom(netip.MustParseAddrPort(host).Addr(), at.Port())
			_, peer := poolOf(t, upstream.Addr{AddrPort: written})
			c, err := connpool.Dial(t.Context(), peer, &connpool.DialProfile{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			end, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer end.Close()
			if got, want := c.Conn().LocalAddr().String(), end.RemoteAddr().String(); got != want {
				t.Errorf("local address %s, the other end sees %s", got, want)
			}
			if got := c.Conn().RemoteAddr().(interface{ AddrPort() netip.AddrPort }).AddrPort(); got.Addr().Unmap() != at.Addr() || got.Port() != at.Port() {
				t.Errorf("remote address %s, want %s", got, at)
			}
			if _, err := c.Write([]byte("one")); err != nil {
				t.Error(err)
			}
			if err := c.CloseWrite(); err != nil {
				t.Error(err)
			}
			if got, err := io.ReadAll(end); string(got) != "one" || err != nil {
				t.Errorf("%q, %v", got, err)
			}
			if _, err := end.Write([]byte("two")); err != nil {
				t.Error(err)
			}
			p := make([]byte, 9)
			if n, err := c.Read(p); string(p[:n]) != "two" || err != nil {
				t.Errorf("%q, %v", p[:n], err)
			}
		})
	}
}

// A dial ends when the context is done or the profile's timeout expires.
func TestDialTimeoutAndCancel(t *testing.T) {
	t.Parallel()
	_, peer := poolOf(t, upstream.Addr{AddrPort: loopback.HangingAddr(t)})
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := connpool.Dial(short, peer, &connpool.DialProfile{}, 0); err != wire.ErrTimeout {
		t.Errorf("%v", err)
	}
	for _, f := range []connpool.DialProfile{{ConnectTimeout: 20 * time.Millisecond}, {ConnectTimeout: 20 * time.Millisecond, TCPKeepalive: true}} {
		if _, err := connpool.Dial(t.Context(), peer, &f, 0); err != wire.ErrTimeout {
			t.Errorf("%+v: %v", f, err)
		}
	}
	ended, end := context.WithCancel(t.Context())
	time.AfterFunc(20*time.Millisecond, end)
	if _, err := connpool.Dial(ended, peer, &connpool.DialProfile{}, 0); err != wire.ErrInterrupted {
		t.Errorf("%v", err)
	}
}

// When dialing an unused local port, the kernel sometimes picks that same port as the source and connects the socket to
// itself. This must count as a failure.
func TestDialRejectsSelfConnect(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	free := ln.Addr().(*net.TCPAddr).AddrPort().Port() - 1 // Linux assigns odd ports to listeners and even ports to outgoing connections
	_, peer := poolOf(t, upstream.Addr{AddrPort: netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), free)})
	for try := range 1 << 14 { // enough to cycle through all source ports
		c, err := connpool.Dial(t.Context(), peer, &connpool.DialProfile{}, 0)
		if err != nil {
			continue
		}
		if own := c.Conn().LocalAddr().String(); own == peer.Addr.AddrPort.String() {
			t.Errorf("try %d: %s is connected to itself", try, own)
		}
		_ = c.Close() // unless the test failed, another process has started listening there
	}
}
