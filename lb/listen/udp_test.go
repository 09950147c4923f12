package listen

import (
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
)

// udpEcho echoes a socket's datagrams until it is closed.
type udpEcho struct {
	fd      int
	stopped chan struct{}
}

func newUDPEcho(f *os.File, _ *Socket, _ *AddressSpec) (DatagramServer, error) {
	e := &udpEcho{stopped: make(chan struct{})}
	err := withSocketFD(f, func(fd int) error {
		e.fd = fd
		return nil
	})
	go func() {
		defer close(e.stopped)
		buf := make([]byte, 100)
		for {
			n, from, err := syscall.Recvfrom(e.fd, buf, 0)
			if err != nil || from == nil || n == 0 { // shut down
				return
			}
			_ = syscall.Sendto(e.fd, buf[:n], 0, from) // the client detects a loss
		}
	}()
	return e, err
}

func (e *udpEcho) Close() error {
	_ = syscall.Shutdown(e.fd, syscall.SHUT_RDWR) // returns ENOTCONN, but unblocks the reader
	<-e.stopped
	return nil
}

func (e *udpEcho) Pause() error  { return e.Close() }
func (e *udpEcho) Resume() error { return nil }

func wantEcho(t *testing.T, address string) {
	t.Helper()
	c, err := net.Dial("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(c, "hello"); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 100)
	if n, err := c.Read(buf); err != nil || string(buf[:n]) != "hello" {
		t.Errorf("%s answered %q, %v", address, buf[:n], err)
	}
}

func TestDatagrams(t *testing.T) {
	t.Parallel()
	s := New(Config{
		OnAccept: func(c net.Conn, _ *Socket) { c.Close() },
		ServeUDP: newUDPEcho, ReportError: func(err error) { t.Error(err) }, ReusePortSockets: 2, BindTries: 1,
	})
	defer s.Close()
	tcp := AddressSpec{Addr: loopback.FreeAddr(t)}
	udp := AddressSpec{Addr: tcp.Addr, UDP: true}
	other := AddressSpec{Addr: loopback.FreeAddr(t), UDP: true, Options: SocketOptions{ReusePort: true}}
	first := apply(t, s, tcp, udp)
	wantEcho(t, udp.Name())
	wantAnswer(t, "tcp", tcp.Name(), "")

	second := apply(t, s, udp, other)
	if second[0].Socket != first[1].Socket {
		t.Error("the unchanged address got a new socket")
	}
	wantEcho(t, udp.Name())
	wantEcho(t, other.Name())
	wantRefused(t, tcp.Name())

	another := New(Config{ServeUDP: newUDPEcho, BindTries: 1})
	defer another.Close()
	if _, err := another.Open([]AddressSpec{udp}); err == nil || !strings.Contains(err.Error(), "98: Address already in use") {
		t.Errorf("an address in use: %v", err)
	}
	apply(t, s, other)
	apply(t, another, udp)
	wantEcho(t, udp.Name())
}
