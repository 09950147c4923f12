package listen

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"
)

// acceptOne returns both ends of a connection to a spec's address.
func acceptOne(t *testing.T, r *fdReaper, spec AddressSpec) (client net.Conn, c *Conn) {
	t.Helper()
	file, err := Bind(&spec)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := newListener(file, r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	if err := configureAndListen(ln, &spec, func(err error) { t.Error(err) }); err != nil {
		t.Fatal(err)
	}
	client, err = net.Dial(ln.Addr().Network(), ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	client.SetDeadline(time.Now().Add(30 * time.Second))
	accepted, err := ln.accept(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted[0].Close() })
	return client, accepted[0]
}

func TestConnAddresses(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"127.0.0.1:0", "0.0.0.0:0", "[::1]:0", "[::]:0"} {
		spec := AddressSpec{Addr: netip.MustParseAddrPort(address)}
		spec.Options.DualStack = true
		client, c := acceptOne(t, newFDReaper(), spec)
		far := client.LocalAddr().(*net.TCPAddr)
		near := client.RemoteAddr().(*net.TCPAddr)
		if c.Remote() != unmapAddrPort(far.AddrPort()) || c.RemoteAddr().String() != c.Remote().String() {
			t.Errorf("%s: client %v, %v; want %v", address, c.Remote(), c.RemoteAddr(), far)
		}
		if c.Local() != unmapAddrPort(near.AddrPort()) || c.LocalAddr().String() != c.Local().String() {
			t.Errorf("%s: reached %v, %v; want %v", address, c.Local(), c.LocalAddr(), near)
		}
	}
}

func TestUnixConnAddresses(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/s"
	_, c := acceptOne(t, newFDReaper(), AddressSpec{UnixPath: path})
	if c.Remote().IsValid() || c.Local().IsValid() || c.LocalAddr().String() != path {
		t.Errorf("addresses %v, %v, %v", c.Remote(), c.Local(), c.LocalAddr())
	}
}

func TestConnClose(t *testing.T) {
	t.Parallel()
	reset := func(c *Conn) error { return errors.Join(c.ResetOnClose(), c.CloseBatched()) }
	tests := []struct {
		name string
		end  func(*Conn) error
		eof  bool // the client sees EOF rather than a reset
	}{
		{"close", (*Conn).Close, true},
		{"half", (*Conn).CloseWrite, true},
		{"retire", (*Conn).CloseBatched, true},
		{"reset", reset, false},
	}
	for _, tt := range tests {
		client, c := acceptOne(t, newFDReaper(), AddressSpec{Addr: netip.MustParseAddrPort("127.0.0.1:0")})
		if _, err := c.Write([]byte("x")); err != nil {
			t.Error(err)
		}
		if _, err := io.ReadFull(client, make([]byte, 1)); err != nil {
			t.Error(err)
		}
		if err := tt.end(c); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		if _, err := client.Read(make([]byte, 1)); err == nil || (err == io.EOF) != tt.eof || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the client sees %v", tt.name, err)
		}
		if tt.name == "half" {
			continue
		}
		if _, err := c.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%s: writing gives %v", tt.name, err)
		}
		if err := errors.Join(c.Close(), c.CloseBatched()); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%s: closing again gives %v", tt.name, err)
		}
	}
}

// TestUnpolledConn checks that non-blocking operations and closing do not register a connection with the netpoller.
func TestUnpolledConn(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*Conn) error{"close": (*Conn).Close, "retire": (*Conn).CloseBatched} {
		r := newFDReaper()
		client, c := acceptOne(t, r, AddressSpec{Addr: netip.MustParseAddrPort("127.0.0.1:0")})
		var fd uintptr
		content := func(got uintptr) bool { fd = got; return true }
		if !c.TryWithoutNetpoller(content) || fd != uintptr(c.fd) || c.TryWithoutNetpoller(func(uintptr) bool { return false }) {
			t.Errorf("%s: Try does not pass the descriptor, or does not return the callback's result", name)
		}
		if c.netpollerFile.Load() != nil {
			t.Errorf("%s: the connection is registered with the poller", name)
		}
		if err := end(c); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := client.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("%s: the client sees %v", name, err)
		}
		if len(r.closedFiles) > 0 {
			t.Errorf("%s: the descriptor was not released", name)
		}
		fd = 0
		if c.TryWithoutNetpoller(content) || fd != 0 {
			t.Errorf("%s: TryUnpolled ran the callback on a closed connection", name)
		}
		_, err := c.Read(make([]byte, 1))
		for _, err := range []error{err, c.CloseWrite(), c.SetDeadline(time.Now()), end(c)} {
			if !errors.Is(err, net.ErrClosed) {
				t.Errorf("%s: afterwards %v", name, err)
			}
		}
	}
}

// TestPolledConn checks that operations that may block, or come from other goroutines, register a connection with the
// netpoller.
func TestPolledConn(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*Conn) error{
		"write":     func(c *Conn) error { _, err := c.Write([]byte("x")); return err },
		"deadline":  func(c *Conn) error { return c.SetReadDeadline(time.Time{}) },
		"half":      (*Conn).CloseWrite,
		"raw read":  func(c *Conn) error { return (*rawConn)(c).Read(func(uintptr) bool { return true }) },
		"raw write": func(c *Conn) error { return (*rawConn)(c).Write(func(uintptr) bool { return true }) },
	} {
		_, c := acceptOne(t, newFDReaper(), AddressSpec{Addr: netip.MustParseAddrPort("127.0.0.1:0")})
		done := make(chan error, 1)
		if !c.TryWithoutNetpoller(func(uintptr) bool { // concurrently
			go func() { done <- use(c) }()
			return <-done == nil && c.netpollerFile.Load() != nil
		}) {
			t.Errorf("%s: failed, or the connection is not registered with the poller", name)
		}
		if c.TryWithoutNetpoller(func(uintptr) bool { t.Errorf("%s: Try calls still", name); return true }) {
			t.Errorf("%s: Try still returns true", name)
		}
	}
}

func TestReaper(t *testing.T) {
	t.Parallel()
	r := newFDReaper()
	waiting := func() int { return len(r.closedFiles) }
	retire := func() {
		_, c := acceptOne(t, r, AddressSpec{Addr: netip.MustParseAddrPort("127.0.0.1:0")})
		if _, err := c.registerWithNetpoller(); err != nil {
			t.Error(err)
		}
		if err := c.CloseBatched(); err != nil {
			t.Error(err)
		}
	}
	for range reapBatchSize - 1 {
		retire()
	}
	if n := waiting(); n != reapBatchSize-1 {
		t.Errorf("%d wait, want %d", n, reapBatchSize-1)
	}
	retire()
	if waiting() != 0 {
		t.Errorf("%d closes are pending after a full batch", waiting())
	}
	retire()
	if err := r.stop(); err != nil || waiting() != 0 {
		t.Errorf("%d closes are pending after stop, %v", waiting(), err)
	}
	retire()
	if waiting() != 0 {
		t.Errorf("%d closes are pending although the batcher has stopped", waiting())
	}
}
