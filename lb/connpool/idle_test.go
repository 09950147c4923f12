package connpool_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// testListener is the server side of a test's connections.
type testListener struct {
	addr     netip.AddrPort
	mu       sync.Mutex
	conns    []net.Conn
	accepted chan net.Conn
}

func listen(t *testing.T) *testListener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &testListener{addr: l.Addr().(*net.TCPAddr).AddrPort(), accepted: make(chan net.Conn, 64)}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			f.mu.Lock()
			f.conns = append(f.conns, c)
			f.mu.Unlock()
			f.accepted <- c
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, c := range f.conns {
			_ = c.Close()
		}
	})
	return f
}

// poolOf returns a pool of one server and its peer.
func poolOf(t *testing.T, addr upstream.Addr) (*upstream.Pool, *upstream.Peer) {
	t.Helper()
	p, err := upstream.NewPool(upstream.Config{Key: "u", Servers: []upstream.Server{{
		Name: addr.String(), Addrs: []upstream.Addr{addr}, ServerParams: config.DefaultServerParams(),
	}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var args upstream.PickArgs
	peer, err := p.Pick(&args)
	if err != nil {
		t.Fatal(err)
	}
	return p, peer
}

func dial(t *testing.T, g *connpool.ConnPool, p *upstream.Peer, f *connpool.DialProfile) *connpool.Conn {
	t.Helper()
	g.IncrementBusyConns()
	c, err := connpool.Dial(t.Context(), p, f, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// simulateExchange runs one round trip on c.
func simulateExchange(t *testing.T, c *connpool.Conn, end net.Conn) {
	t.Helper()
	go func() {
		b := make([]byte, 1)
		_, _ = io.ReadFull(end, b)
		_, _ = end.Write(b)
	}()
	c.SetReadTimeout(wire.Now(), 30*time.Second)
	if err := c.RoundTrip([]byte("x")); err != nil || string(c.Buffered()) != "x" {
		t.Fatalf("%q %v", c.Buffered(), err)
	}
	c.Consume(1)
}

func TestGroupReusesNewestConn(t *testing.T) {
	t.Parallel()
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100})
	profile := &connpool.DialProfile{}
	a := dial(t, g, peer, profile)
	b := dial(t, g, peer, profile)
	c := dial(t, g, peer, profile)
	for _, x := range []*connpool.Conn{a, b, c} {
		g.Release(x, wire.Now())
	}
	for i, want := range []*connpool.Conn{c, b, a, nil} {
		if got := g.Acquire(peer, profile, wire.Now()); got != want {
			t.Errorf("take %d gave another one", i)
		}
	}
}

func TestGroupLimits(t *testing.T) {
	t.Parallel()
	hour := int64(time.Hour)
	for _, c := range []struct {
		name   string
		limits connpool.KeepaliveLimits
		put    int
		later  int64 // time between dial and release
		idle   int
	}{
		{"none", connpool.KeepaliveLimits{MaxRequests: 100}, 3, 0, 0},
		{"two", connpool.KeepaliveLimits{MaxIdleConns: 2, MaxRequests: 100}, 3, 0, 2},
		{"auto has a floor", connpool.KeepaliveLimits{MaxIdleConns: connpool.AutoPoolSize, MaxRequests: 100}, 3, 0, 3},
		{"time", connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100, MaxLifetime: time.Minute}, 3, hour, 0},
		{"no limit of time", connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100}, 3, hour, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := listen(t)
			_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
			g := connpool.NewConnPool(c.limits)
			var conns []*connpool.Conn
			for range c.put {
				conns = append(conns, dial(t, g, peer, &connpool.DialProfile{}))
			}
			for _, x := range conns {
				g.Release(x, wire.Now()+c.later)
			}
			if n := g.NumIdle(); n != c.idle {
				t.Errorf("%d idle, want %d", n, c.idle)
			}
			g.Close()
			if g.NumIdle() != 0 {
				t.Error("idle ones are left")
			}
		})
	}
}

func TestGroupRequests(t *testing.T) {
	t.Parallel()
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 2})
	c := dial(t, g, peer, &connpool.DialProfile{})
	end := <-f.accepted
	simulateExchange(t, c, end)
	g.Release(c, wire.Now())
	if g.NumIdle() != 1 {
		t.Fatal("closed after the first request")
	}
	if g.Acquire(peer, &connpool.DialProfile{}, wire.Now()) != c {
		t.Fatal("not lent")
	}
	simulateExchange(t, c, end)
	g.Release(c, wire.Now())
	if g.NumIdle() != 0 {
		t.Error("kept after the second request")
	}
}

func TestGroupSeparatesProfiles(t *testing.T) {
	t.Parallel()
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100})
	g.Release(dial(t, g, peer, &connpool.DialProfile{ConnReuseKey: "a"}), wire.Now())
	if g.Acquire(peer, &connpool.DialProfile{ConnReuseKey: "b"}, wire.Now()) != nil {
		t.Error("a connection of another profile was lent")
	}
	if g.Acquire(peer, &connpool.DialProfile{ConnReuseKey: "a"}, wire.Now()) == nil {
		t.Error("that of an equal profile was not")
	}
}

func TestGroupDiscardsConnWithUnreadData(t *testing.T) {
	t.Parallel()
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100})
	c := dial(t, g, peer, &connpool.DialProfile{})
	end := <-f.accepted
	simulateExchange(t, c, end)
	_, _ = end.Write([]byte("more"))
	if err := c.Fill(); err != nil {
		t.Fatal(err)
	}
	g.Release(c, wire.Now())
	if g.NumIdle() != 0 {
		t.Error("a connection with unread bytes was kept")
	}
}

// Over TLS, excess data from the peer may have been read from the socket with the response and still be buffered.
func TestGroupDiscardsConnWithExtraTLSRecords(t *testing.T) {
	t.Parallel()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	for records, kept := range map[int]int{1: 1, 2: 0} {
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			end := tls.Server(<-f.accepted, &tls.Config{Certificates: []tls.Certificate{certificate}})
			for range records {
				_, _ = end.Write([]byte("x"))
			}
		}()
		g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 1, MaxRequests: 100})
		c := dial(t, g, peer, &connpool.DialProfile{TLS: &tls.Config{InsecureSkipVerify: true}})
		<-sent
		if err := c.Fill(); err != nil || string(c.Buffered()) != "x" {
			t.Fatalf("%q %v", c.Buffered(), err)
		}
		c.Consume(1)
		g.Release(c, wire.Now())
		if g.NumIdle() != kept {
			t.Errorf("%d connections are kept after %d records", g.NumIdle(), records)
		}
	}
}

func TestSweep(t *testing.T) {
	t.Parallel()
	f := listen(t)
	pool, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100, IdleTimeout: time.Minute})
	old := dial(t, g, peer, &connpool.DialProfile{})
	fresh := dial(t, g, peer, &connpool.DialProfile{})
	g.Release(old, wire.Now()-int64(time.Hour))
	g.Release(fresh, wire.Now())
	g.Sweep()
	if g.NumIdle() != 1 {
		t.Errorf("%d idle", g.NumIdle())
	}
	pool.Retire()
	g.Sweep()
	if g.NumIdle() != 0 {
		t.Error("connections of a peer that is gone are left")
	}
}

func TestSweepClosesWhatPeerClosed(t *testing.T) {
	t.Parallel()
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100, IdleTimeout: time.Hour})
	profile := &connpool.DialProfile{}
	closed := dial(t, g, peer, profile)
	_ = (<-f.accepted).Close()
	_, _ = closed.PeekByte() // wait until the FIN arrives
	open := dial(t, g, peer, profile)
	aSecondAgo := wire.Now() - int64(time.Second)
	g.Release(open, aSecondAgo)
	g.Release(closed, aSecondAgo)
	g.Sweep()
	if g.NumIdle() != 1 || g.Acquire(peer, profile, wire.Now()) != open {
		t.Error("the open connection is not the only one left")
	}
}

// TestIdleState checks the result of probing an idle connection.
func TestIdleState(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		do   func(end net.Conn)
		ok   bool
	}{
		{"open", func(net.Conn) {}, true},
		{"closed", func(end net.Conn) { _ = end.Close() }, false},
		{"bytes", func(end net.Conn) { _, _ = end.Write([]byte("408")) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := listen(t)
			_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
			g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100})
			conn := dial(t, g, peer, &connpool.DialProfile{})
			c.do(<-f.accepted)
			if !c.ok {
				_, _ = conn.PeekByte() // wait until it arrives
			}
			if err := conn.Stream.CheckIdle(); (err == nil) != c.ok {
				t.Errorf("%v", err)
			}
		})
	}
}

func TestDialErrors(t *testing.T) {
	t.Parallel()
	silent := listen(t)
	done, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		name string
		ctx  context.Context
		addr upstream.Addr
		tls  *tls.Config
		want error
		text string
	}{
		{"refused", t.Context(), upstream.Addr{AddrPort: loopback.RefusingAddr(t)}, nil, syscall.ECONNREFUSED, "connect() failed (111: Connection refused)"},
		{"no socket", t.Context(), upstream.Addr{Path: filepath.Join(t.TempDir(), "none")},
			nil, syscall.ENOENT, "connect() failed (2: No such file or directory)"},
		{"cancelled", done, upstream.Addr{AddrPort: silent.addr}, nil, wire.ErrInterrupted, "interrupted"},
		{"handshake too slow", t.Context(), upstream.Addr{AddrPort: silent.addr},
			&tls.Config{InsecureSkipVerify: true}, wire.ErrTimeout, "SSL handshake timed out"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			_, peer := poolOf(t, c.addr)
			_, err := connpool.Dial(c.ctx, peer, &connpool.DialProfile{TLS: c.tls}, 50*time.Millisecond)
			if !errors.Is(err, c.want) || err.Error() != c.text {
				t.Errorf("%v, want %v", err, c.text)
			}
		})
	}
}

// The start of a message stays buffered, and a full buffer returns an error.
func TestBuffer(t *testing.T) {
	t.Parallel()
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{})
	c := dial(t, g, peer, &connpool.DialProfile{})
	end := <-f.accepted
	data := make([]byte, 200<<10)
	for i := range data {
		data[i] = byte(i % 251)
	}
	go func() { _, _ = end.Write(data) }()
	var err error
	for c.SetReadTimeout(wire.Now(), 30*time.Second); err == nil; err = c.Fill() {
	}
	if !errors.Is(err, io.ErrShortBuffer) || len(c.Buffered()) != 128<<10 {
		t.Fatalf("%d bytes, %v", len(c.Buffered()), err)
	}
	var got []byte
	for len(got) < len(data) {
		got = append(got, c.Buffered()...)
		c.Consume(len(c.Buffered()))
		if len(got) < len(data) {
			if err := c.Fill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if string(got) != string(data) {
		t.Error("the bytes differ")
	}
}

// When responses for stalled clients hold all large buffers, further responses get small ones until a large one is
// freed.
func TestLargeBuffersAreLimited(t *testing.T) {
	t.Parallel()
	g := connpool.NewConnPool(connpool.KeepaliveLimits{})
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	var conns []*connpool.Conn
	held := 0
	for range 50 {
		c := dial(t, g, peer, &connpool.DialProfile{})
		<-f.accepted
		c.UseLargeReads(g)
		conns = append(conns, c)
		held = held + len(c.AcquireBuffer())
	}
	if want := 32*128<<10 + 18*16<<10; held != want {
		t.Errorf("they hold %d bytes, want %d", held, want)
	}
	g.Discard(conns[0])
	last := conns[len(conns)-1]
	last.ReleaseBuffer()
	if n := len(last.AcquireBuffer()); n != 128<<10 {
		t.Errorf("%d bytes when a large buffer has come back", n)
	}
}

// Large reads apply only to the current response, and the connection holds no buffer between chunks.
func TestUseLargeReads(t *testing.T) {
	t.Parallel()
	f := listen(t)
	_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 1, MaxRequests: 100})
	c := dial(t, g, peer, &connpool.DialProfile{})
	end := <-f.accepted
	for _, step := range []struct {
		name string
		do   func()
		want int
	}{
		{"at first", func() {}, 16 << 10},
		{"with room for what is sent ahead", c.EnlargeReceiveWindow, 16 << 10},
		{"enlarged amid a response", func() { simulateExchange(t, c, end); c.UseLargeReads(g); c.Free() }, 128 << 10},
		{"before the next part", func() { simulateExchange(t, c, end) }, 128 << 10},
		{"kept", func() { g.Release(c, wire.Now()) }, 16 << 10},
	} {
		step.do()
		if n := len(c.AcquireBuffer()); n != step.want {
			t.Errorf("%s: %d bytes", step.name, n)
		}
		c.ReleaseBuffer()
	}
}

func TestSweeperVisitsPoolUntilItIsEmpty(t *testing.T) {
	t.Parallel()
	pool, peer := poolOf(t, upstream.Addr{AddrPort: listen(t).addr})
	g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100})
	g.Sweeper = new(connpool.Sweeper)
	g.Release(dial(t, g, peer, &connpool.DialProfile{}), wire.Now())
	g.Sweeper.Sweep()
	before := g.NumIdle()
	pool.Retire()
	g.Sweeper.Sweep()
	if before != 1 || g.NumIdle() != 0 {
		t.Errorf("%d idle before the peer was removed and %d after, want 1 and 0", before, g.NumIdle())
	}
}
