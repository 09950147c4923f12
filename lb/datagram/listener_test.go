package datagram

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// patience bounds every wait for what is to come.
const patience = 20 * time.Second

// house opens flows to servers in turn, and takes down how they ended.
type house struct {
	flow    Flow
	servers []netip.AddrPort

	mu     sync.Mutex
	opened int
	local  netip.AddrPort
	ended  chan ending
	over   bool
	slow   chan struct{} // closed when a client that says so may go on
	next   bool          // there is another server for who has met a dead one
}

type ending struct {
	Counts
	err error
}

func (h *house) Open(n *Newcomer) (Flow, []byte, bool) {
	if h.slow != nil && string(n.First) == "slow" {
		local := n.Local
		n.Aside(func() (Flow, []byte, bool) {
			<-h.slow
			return h.open(local, []byte("slow"))
		})
		return Flow{}, nil, false
	}
	return h.open(n.Local, n.First)
}

func (h *house) open(local netip.AddrPort, first []byte) (Flow, []byte, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.servers) == 0 {
		return Flow{}, append([]byte("no "), first...), false
	}
	f := h.flow
	f.Server, f.Owner = h.servers[h.opened%len(h.servers)], h
	h.opened++
	h.local = local
	return f, nil, true
}

// seen tells how many flows there were, and the address that the last one's client reached.
func (h *house) seen() (opened int, local netip.AddrPort) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.opened, h.local
}

func (h *house) Over() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.over
}

func (h *house) Reached() {}

func (h *house) Next(error) (Flow, bool) {
	if !h.next {
		return Flow{}, false
	}
	f, _, ok := h.open(netip.AddrPort{}, nil)
	return f, ok
}

func (h *house) Ended(c *Counts, err error) { h.ended <- ending{*c, err} }

func (h *house) end(t *testing.T) ending {
	t.Helper()
	select {
	case e := <-h.ended:
		return e
	case <-time.After(patience):
		t.Fatal("no flow has ended")
		return ending{}
	}
}

// serve starts a Listener on an address, for flows that last and may be answered at will, if h does not say otherwise.
func serve(t testing.TB, address string, h *house, o Options) netip.AddrPort {
	t.Helper()
	if h.flow.Timeout == 0 {
		h.flow.Timeout = time.Hour
	}
	h.ended = make(chan ending, 10000)
	at := netip.MustParseAddrPort(address)
	family, sa := sockaddr(at)
	fd, err := syscall.Socket(family, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	socket := os.NewFile(uintptr(fd), "udp")
	t.Cleanup(func() { socket.Close() })
	if err := unix.Bind(fd, sa); err != nil {
		t.Fatal(err)
	}
	if o.Opener = h; o.Report == nil {
		o.Report = func(err error) { t.Errorf("reported: %v", err) }
	}
	l, err := Serve(socket, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l.bound
}

// server answers each datagram n times, with its name in front.
func server(t testing.TB, name string, n int) netip.AddrPort {
	t.Helper()
	conn := listenUDP(t, "127.0.0.1:0")
	go func() {
		buf := make([]byte, 1<<16)
		for {
			size, from, err := conn.ReadFromUDPAddrPort(buf[len(name):])
			if err != nil {
				return
			}
			copy(buf, name)
			for range n {
				if _, err := conn.WriteToUDPAddrPort(buf[:len(name)+size], from); err != nil {
					return
				}
			}
		}
	}()
	return addressOf(conn)
}

func listenUDP(t testing.TB, address string) *net.UDPConn {
	t.Helper()
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(address)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func addressOf(c *net.UDPConn) netip.AddrPort {
	a := c.LocalAddr().(*net.UDPAddr).AddrPort()
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// dialUDP is a client, which takes replies only from the address that it has asked.
func dialUDP(t testing.TB, to netip.AddrPort) *net.UDPConn {
	t.Helper()
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func say(t testing.TB, c net.Conn, words string) {
	t.Helper()
	if _, err := c.Write([]byte(words)); err != nil {
		t.Fatal(err)
	}
}

func hear(t testing.TB, c net.Conn, want string) {
	t.Helper()
	buf := make([]byte, 1<<16)
	n, err := c.Read(buf)
	if got := string(buf[:n]); err != nil || got != want {
		t.Fatalf("heard %.100q of %d bytes, %v, want %.100q", got, n, err, want)
	}
}

func TestManyClients(t *testing.T) {
	t.Parallel()
	h := &house{flow: Flow{Responses: -1}, servers: []netip.AddrPort{server(t, "a:", 1), server(t, "b:", 1)}}
	at := serve(t, "127.0.0.1:0", h, Options{})
	var done sync.WaitGroup
	for i := range 100 {
		c := dialUDP(t, at)
		done.Go(func() {
			var mine string
			buf := make([]byte, 100)
			for k := range 20 {
				words := fmt.Sprintf("client %d, %d", i, k)
				if _, err := c.Write([]byte(words)); err != nil {
					t.Error(err)
					return
				}
				n, err := c.Read(buf)
				if err != nil || n < 2 || string(buf[2:n]) != words || mine != "" && string(buf[:2]) != mine {
					t.Errorf("heard %q, %v after %q from %q", buf[:n], err, words, mine)
					return
				}
				mine = string(buf[:2])
			}
		})
	}
	done.Wait()
	if n, _ := h.seen(); n != 100 {
		t.Errorf("%d flows", n)
	}
}

// A reply comes from the address that was asked, which may be any of this machine.
func TestReached(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ listen, ask string }{
		{"0.0.0.0:0", "127.0.47.9"}, {"127.0.47.8:0", "127.0.47.8"}, {"[::]:0", "::1"}, {"[::]:0", "127.0.47.9"}, {"[::1]:0", "::1"},
	} {
		h := &house{flow: Flow{Responses: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
		at := netip.AddrPortFrom(netip.MustParseAddr(tt.ask), serve(t, tt.listen, h, Options{}).Port())
		c := dialUDP(t, at)
		for _, words := range []string{"first", "", string(bytes.Repeat([]byte("x"), 60000))} {
			say(t, c, words)
			hear(t, c, words)
		}
		if _, local := h.seen(); local != at {
			t.Errorf("%s, asked at %s, says %s", tt.listen, at, local)
		}
	}
}

func TestEnd(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name            string
		flow            Flow
		answers, ask    int
		opened          int
		err             error
		asked, answered int64
	}{
		{"one answer each", Flow{Responses: 1}, 1, 2, 2, nil, 1, 1},
		{"no answer wanted", Flow{Responses: 0}, 0, 2, 2, nil, 1, 0},
		{"two requests, four answers", Flow{Requests: 2, Responses: 2}, 2, 2, 1, nil, 2, 4},
		{"silence after answers", Flow{Responses: -1, Timeout: 50 * time.Millisecond}, 1, 1, 1, nil, 1, 1},
		{"silence in place of one", Flow{Responses: 2, Timeout: 50 * time.Millisecond}, 1, 1, 1, ErrSilent, 1, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			h := &house{flow: tt.flow, servers: []netip.AddrPort{server(t, "", tt.answers)}}
			c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
			for range tt.ask {
				say(t, c, "hello")
				for range tt.answers {
					hear(t, c, "hello")
				}
			}
			for range tt.opened {
				e := h.end(t)
				if e.err != tt.err || e.Requests != (Volume{tt.asked, 5 * tt.asked}) || e.Responses != (Volume{tt.answered, 5 * tt.answered}) {
					t.Errorf("ended by %v with %+v", e.err, e.Counts)
				}
			}
			if n, _ := h.seen(); n != tt.opened {
				t.Errorf("%d flows, want %d", n, tt.opened)
			}
		})
	}
}

// A server that is gone costs its clients one datagram at most, which the system tells of when the next one is sent.
func TestServerGone(t *testing.T) {
	t.Parallel()
	gone := listenUDP(t, "127.0.0.1:0")
	h := &house{flow: Flow{Responses: -1}, servers: []netip.AddrPort{addressOf(gone), server(t, "", 1)}}
	gone.Close()
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
	say(t, c, "lost")
	if e := h.end(t); !errors.Is(e.err, syscall.ECONNREFUSED) {
		t.Errorf("ended by %v", e.err)
	}
	say(t, c, "hello")
	hear(t, c, "hello")
}

// With others at hand it costs none, until there are answers.
func TestNext(t *testing.T) {
	t.Parallel()
	gone := listenUDP(t, "127.0.0.1:0")
	h := &house{next: true, flow: Flow{Responses: -1, Head: []byte("PROXY ")}, servers: []netip.AddrPort{addressOf(gone), server(t, "", 1)}}
	gone.Close()
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
	say(t, c, "one")
	hear(t, c, "PROXY one")
	say(t, c, "two")
	hear(t, c, "two")
	if n, _ := h.seen(); n != 2 || len(h.ended) > 0 {
		t.Errorf("%d servers, %d flows ended", n, len(h.ended))
	}
}

// Who waits for a decision holds nobody up, and gets the answers to what it has sent meanwhile.
func TestAside(t *testing.T) {
	t.Parallel()
	h := &house{slow: make(chan struct{}), flow: Flow{Responses: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	at := serve(t, "127.0.0.1:0", h, Options{})
	waiting, other := dialUDP(t, at), dialUDP(t, at)
	say(t, waiting, "slow")
	say(t, waiting, "second")
	for range 3 {
		say(t, other, "hello")
		hear(t, other, "hello")
	}
	close(h.slow)
	hear(t, waiting, "slow")
	hear(t, waiting, "second")
	say(t, waiting, "quick")
	hear(t, waiting, "quick")
	if n, _ := h.seen(); n != 2 {
		t.Errorf("%d flows", n)
	}
}

func TestAnswer(t *testing.T) {
	t.Parallel()
	c := dialUDP(t, serve(t, "0.0.0.0:0", &house{}, Options{}))
	for _, words := range []string{"one", "two"} {
		say(t, c, words)
		hear(t, c, "no "+words)
	}
}

func TestOver(t *testing.T) {
	t.Parallel()
	h := &house{flow: Flow{Responses: -1, Head: []byte("PROXY ")}, servers: []netip.AddrPort{server(t, "a:", 1), server(t, "b:", 1)}}
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
	say(t, c, "one")
	hear(t, c, "a:PROXY one")
	say(t, c, "two")
	hear(t, c, "a:two")
	h.mu.Lock()
	h.over = true
	h.mu.Unlock()
	say(t, c, "three")
	hear(t, c, "b:PROXY three")
	if e := h.end(t); e.err != ErrOver {
		t.Errorf("ended by %v", e.err)
	}
}

// The client that goes on asking keeps its place, whoever else comes.
func TestFull(t *testing.T) {
	t.Parallel()
	h := &house{flow: Flow{Responses: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	at := serve(t, "127.0.0.1:0", h, Options{Flows: 10})
	known := dialUDP(t, at)
	for range 2 {
		say(t, known, "hello")
		hear(t, known, "hello")
	}
	for range 30 {
		c := dialUDP(t, at)
		say(t, c, "once")
		hear(t, c, "once")
	}
	for range 21 {
		if e := h.end(t); e.err != ErrFull || e.Requests.Datagrams != 1 {
			t.Errorf("ended by %v after %+v", e.err, e.Requests)
		}
	}
	say(t, known, "hello")
	hear(t, known, "hello")
	if n, _ := h.seen(); n != 31 {
		t.Errorf("%d flows", n)
	}
}

// TestBudget checks that idle listeners leave their share to a busy one, and get it back when they have clients.
func TestBudget(t *testing.T) {
	t.Parallel()
	servers, budget := []netip.AddrPort{server(t, "", 1)}, &Budget{Files: 20}
	var houses [5]*house
	var addrs [5]netip.AddrPort
	for i := range houses {
		houses[i] = &house{flow: Flow{Responses: -1}, servers: servers}
		addrs[i] = serve(t, "127.0.0.1:0", houses[i], Options{Budget: budget})
	}
	const busy, quiet = 0, 1
	for _, step := range []struct{ listener, clients, ended int }{{busy, 20, 0}, {quiet, 5, 5}, {busy, 10, 10}} {
		for range step.clients {
			c := dialUDP(t, addrs[step.listener])
			say(t, c, "hello")
			hear(t, c, "hello")
		}
		for range step.ended {
			if e := houses[busy].end(t); e.err != ErrFull {
				t.Errorf("ended by %v", e.err)
			}
		}
		if a, b := len(houses[busy].ended), len(houses[quiet].ended); a+b > 0 {
			t.Fatalf("%+v: %d more flows of the busy listener and %d of the quiet one have ended", step, a, b)
		}
	}
}

// Many datagrams at once, of clients that are known and of others, all get through.
func TestBurst(t *testing.T) {
	t.Parallel()
	h := &house{flow: Flow{Responses: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	at := serve(t, "127.0.0.1:0", h, Options{})
	clients := make([]*net.UDPConn, 100)
	for i := range clients {
		clients[i] = dialUDP(t, at)
	}
	for range 2 {
		for _, c := range clients {
			say(t, c, "hello")
		}
		for _, c := range clients {
			hear(t, c, "hello")
		}
	}
}

// The datagrams of a newcomer keep their order, though the first ones stand back.
func TestOrderOfNewcomer(t *testing.T) {
	t.Parallel()
	far := listenUDP(t, "127.0.0.1:0")
	h := &house{flow: Flow{Responses: -1}, servers: []netip.AddrPort{addressOf(far)}}
	at := serve(t, "127.0.0.1:0", h, Options{})
	first, c := dialUDP(t, at), dialUDP(t, at)
	h.mu.Lock() // which holds the listener up
	say(t, first, "first")
	for i := range 3 * batchSize {
		say(t, c, fmt.Sprint(i))
	}
	h.mu.Unlock()
	hear(t, far, "first")
	for i := range 3 * batchSize {
		hear(t, far, fmt.Sprint(i))
	}
}

func TestNoAllocation(t *testing.T) {
	h := &house{flow: Flow{Responses: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
	buf := make([]byte, 100)
	if n := testing.AllocsPerRun(1000, func() {
		if _, err := c.Write(buf[:10]); err != nil {
			t.Error(err)
		}
		if _, err := c.Read(buf); err != nil {
			t.Error(err)
		}
	}); n > 0 {
		t.Errorf("%v allocations for a datagram and its answer", n)
	}
}

// TestWaiting: there is room again when those who waited have been served.
func TestWaiting(t *testing.T) {
	t.Parallel()
	var w waiting
	for range 2 {
		n := 0
		for range 2 * mostWaiting / 256 {
			w.add(&client{}, []byte("hello"))
		}
		for ; w.any(); n++ {
			w.next()
		}
		if n != mostWaiting/256 {
			t.Errorf("%d have waited", n)
		}
	}
}
