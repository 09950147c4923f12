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

	"github.com/weir-lb/weir/internal/testing/loopback"
)

// testTimeout bounds every wait.
const testTimeout = 20 * time.Second

// fakeOpener opens flows to its servers round-robin and records how they end.
type fakeOpener struct {
	flow    Flow
	servers []netip.AddrPort

	mu          sync.Mutex
	opened      int
	local       netip.AddrPort
	ended       chan flowResult
	shouldClose bool
	slow        chan struct{} // closed to let a client that sent "slow" proceed
	failover    bool          // offer another server after a failure
}

type flowResult struct {
	FlowStats
	err error
}

func (h *fakeOpener) Open(n *FlowOpenRequest) (Flow, []byte, bool) {
	if h.slow != nil && string(n.FirstDatagram) == "slow" {
		local := n.LocalAddr
		n.OpenAsync(func() (Flow, []byte, bool) {
			<-h.slow
			return h.open(local, []byte("slow"))
		})
		return Flow{}, nil, false
	}
	return h.open(n.LocalAddr, n.FirstDatagram)
}

func (h *fakeOpener) open(local netip.AddrPort, first []byte) (Flow, []byte, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.servers) == 0 {
		return Flow{}, append([]byte("no "), first...), false
	}
	f := h.flow
	f.ServerAddr = h.servers[h.opened%len(h.servers)]
	f.Owner = h
	h.opened++
	h.local = local
	return f, nil, true
}

// seen returns the number of flows opened and the local address of the last one.
func (h *fakeOpener) seen() (opened int, local netip.AddrPort) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.opened, h.local
}

func (h *fakeOpener) ShouldClose() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shouldClose
}

func (h *fakeOpener) OnReachable() {}

func (h *fakeOpener) NextServer(error) (Flow, bool) {
	if !h.failover {
		return Flow{}, false
	}
	f, _, ok := h.open(netip.AddrPort{}, nil)
	return f, ok
}

func (h *fakeOpener) OnClose(c *FlowStats, err error) { h.ended <- flowResult{*c, err} }

func (h *fakeOpener) awaitClose(t *testing.T) flowResult {
	t.Helper()
	select {
	case e := <-h.ended:
		return e
	case <-time.After(testTimeout):
		t.Fatal("no flow has ended")
		return flowResult{}
	}
}

// serve starts a Listener on address. Unless h says otherwise, flows are long-lived and allow any number of responses.
func serve(t testing.TB, address string, h *fakeOpener, o Options) netip.AddrPort {
	t.Helper()
	if h.flow.IdleTimeout == 0 {
		h.flow.IdleTimeout = time.Hour
	}
	h.ended = make(chan flowResult, 10000)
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
	o.FlowOpener = h
	if o.ReportError == nil {
		o.ReportError = func(err error) { t.Errorf("reported: %v", err) }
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
	return l.boundAddr
}

// server responds to each datagram n times, prefixed with name.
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
	if err := conn.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func addressOf(c *net.UDPConn) netip.AddrPort {
	a := c.LocalAddr().(*net.UDPAddr).AddrPort()
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// dialUDP returns a connected client, which accepts responses only from to.
func dialUDP(t testing.TB, to netip.AddrPort) *net.UDPConn {
	t.Helper()
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func sendText(t testing.TB, c net.Conn, words string) {
	t.Helper()
	if _, err := c.Write([]byte(words)); err != nil {
		t.Fatal(err)
	}
}

func expectText(t testing.TB, c net.Conn, want string) {
	t.Helper()
	buf := make([]byte, 1<<16)
	n, err := c.Read(buf)
	if got := string(buf[:n]); err != nil || got != want {
		t.Fatalf("received %.100q of %d bytes, %v, want %.100q", got, n, err, want)
	}
}

func TestManyClients(t *testing.T) {
	t.Parallel()
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{server(t, "a:", 1), server(t, "b:", 1)}}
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
				if err != nil || n < 2 || string(buf[2:n]) != words || (mine != "" && string(buf[:2]) != mine) {
					t.Errorf("received %q, %v after %q from %q", buf[:n], err, words, mine)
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

// A response comes from the address that the client sent to, which may be any local address.
func TestResponseSourceAddress(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ listen, target string }{
		{"0.0.0.0:0", "127.0.47.9"}, {"127.0.47.8:0", "127.0.47.8"}, {"[::]:0", "::1"}, {"[::]:0", "127.0.47.9"}, {"[::1]:0", "::1"},
	} {
		h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
		at := netip.AddrPortFrom(netip.MustParseAddr(tt.target), serve(t, tt.listen, h, Options{}).Port())
		c := dialUDP(t, at)
		for _, words := range []string{"first", "", string(bytes.Repeat([]byte("x"), 60000))} {
			sendText(t, c, words)
			expectText(t, c, words)
		}
		if _, local := h.seen(); local != at {
			t.Errorf("listener %s, datagram sent to %s: local address is %s", tt.listen, at, local)
		}
	}
}

func TestFlowEnd(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name            string
		flow            Flow
		answers, target int
		opened          int
		err             error
		sent, answered  int64
	}{
		{"one answer each", Flow{ResponsesPerRequest: 1}, 1, 2, 2, nil, 1, 1},
		{"no answer wanted", Flow{ResponsesPerRequest: 0}, 0, 2, 2, nil, 1, 0},
		{"two requests, four answers", Flow{MaxClientDatagrams: 2, ResponsesPerRequest: 2}, 2, 2, 1, nil, 2, 4},
		{"silence after answers", Flow{ResponsesPerRequest: -1, IdleTimeout: 2 * time.Second}, 1, 1, 1, nil, 1, 1},
		{"silence in place of one", Flow{ResponsesPerRequest: 2, IdleTimeout: 2 * time.Second}, 1, 1, 1, ErrTimeout, 1, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			h := &fakeOpener{flow: tt.flow, servers: []netip.AddrPort{server(t, "", tt.answers)}}
			c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
			for range tt.target {
				sendText(t, c, "hello")
				for range tt.answers {
					expectText(t, c, "hello")
				}
			}
			for range tt.opened {
				e := h.awaitClose(t)
				if e.err != tt.err || e.Requests != (TrafficVolume{tt.sent, 5 * tt.sent}) || e.Responses != (TrafficVolume{tt.answered, 5 * tt.answered}) {
					t.Errorf("ended by %v with %+v", e.err, e.FlowStats)
				}
			}
			if n, _ := h.seen(); n != tt.opened {
				t.Errorf("%d flows, want %d", n, tt.opened)
			}
		})
	}
}

// A dead server costs its clients at most one datagram; the error is reported on the next send.
func TestServerGone(t *testing.T) {
	t.Parallel()
	gone := loopback.FreeAddr(t)
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{gone, server(t, "", 1)}}
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
	sendText(t, c, "lost")
	if e := h.awaitClose(t); !errors.Is(e.err, syscall.ECONNREFUSED) {
		t.Errorf("ended by %v", e.err)
	}
	sendText(t, c, "hello")
	expectText(t, c, "hello")
}

// With other servers available no datagram is lost, as long as there has been no response.
func TestFailover(t *testing.T) {
	t.Parallel()
	gone := loopback.FreeAddr(t)
	h := &fakeOpener{
		failover: true,
		flow:     Flow{ResponsesPerRequest: -1, FirstDatagramPrefix: []byte("PROXY ")},
		servers:  []netip.AddrPort{gone, server(t, "", 1)},
	}
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
	sendText(t, c, "one")
	expectText(t, c, "PROXY one")
	sendText(t, c, "two")
	expectText(t, c, "two")
	if n, _ := h.seen(); n != 2 || len(h.ended) > 0 {
		t.Errorf("%d servers, %d flows ended", n, len(h.ended))
	}
}

// A client in OpenAsync blocks no others, and gets responses to what it sent meanwhile.
func TestOpenAsync(t *testing.T) {
	t.Parallel()
	h := &fakeOpener{slow: make(chan struct{}), flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	at := serve(t, "127.0.0.1:0", h, Options{})
	waiting := dialUDP(t, at)
	other := dialUDP(t, at)
	sendText(t, waiting, "slow")
	sendText(t, waiting, "second")
	for range 3 {
		sendText(t, other, "hello")
		expectText(t, other, "hello")
	}
	close(h.slow)
	expectText(t, waiting, "slow")
	expectText(t, waiting, "second")
	sendText(t, waiting, "quick")
	expectText(t, waiting, "quick")
	if n, _ := h.seen(); n != 2 {
		t.Errorf("%d flows", n)
	}
}

func TestLocalResponse(t *testing.T) {
	t.Parallel()
	c := dialUDP(t, serve(t, "0.0.0.0:0", &fakeOpener{}, Options{}))
	for _, words := range []string{"one", "two"} {
		sendText(t, c, words)
		expectText(t, c, "no "+words)
	}
}

func TestClosedByOwner(t *testing.T) {
	t.Parallel()
	h := &fakeOpener{
		flow:    Flow{ResponsesPerRequest: -1, FirstDatagramPrefix: []byte("PROXY ")},
		servers: []netip.AddrPort{server(t, "a:", 1), server(t, "b:", 1)},
	}
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{}))
	sendText(t, c, "one")
	expectText(t, c, "a:PROXY one")
	sendText(t, c, "two")
	expectText(t, c, "a:two")
	h.mu.Lock()
	h.shouldClose = true
	h.mu.Unlock()
	sendText(t, c, "three")
	expectText(t, c, "b:PROXY three")
	if e := h.awaitClose(t); e.err != ErrClosedByOwner {
		t.Errorf("ended by %v", e.err)
	}
}

// An active client keeps its flow, however many new clients arrive.
func TestEvictionSparesActiveClient(t *testing.T) {
	t.Parallel()
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	at := serve(t, "127.0.0.1:0", h, Options{MaxFlows: 10})
	known := dialUDP(t, at)
	for range 2 {
		sendText(t, known, "hello")
		expectText(t, known, "hello")
	}
	for range 30 {
		c := dialUDP(t, at)
		sendText(t, c, "once")
		expectText(t, c, "once")
	}
	for range 21 {
		if e := h.awaitClose(t); e.err != ErrEvicted || e.Requests.Datagrams != 1 {
			t.Errorf("ended by %v after %+v", e.err, e.Requests)
		}
	}
	sendText(t, known, "hello")
	expectText(t, known, "hello")
	if n, _ := h.seen(); n != 31 {
		t.Errorf("%d flows", n)
	}
}

// TestBudget checks that idle listeners leave their share to a busy one, and get it back when they have clients.
func TestBudget(t *testing.T) {
	t.Parallel()
	servers := []netip.AddrPort{server(t, "", 1)}
	budget := &FDBudget{MaxFDs: 20}
	var handlers [5]*fakeOpener
	var addrs [5]netip.AddrPort
	for i := range handlers {
		handlers[i] = &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: servers}
		addrs[i] = serve(t, "127.0.0.1:0", handlers[i], Options{Budget: budget})
	}
	const busy, quiet = 0, 1
	for _, step := range []struct{ listener, clients, ended int }{{busy, 20, 0}, {quiet, 5, 5}, {busy, 10, 10}} {
		for range step.clients {
			c := dialUDP(t, addrs[step.listener])
			sendText(t, c, "hello")
			expectText(t, c, "hello")
		}
		for range step.ended {
			if e := handlers[busy].awaitClose(t); e.err != ErrEvicted {
				t.Errorf("ended by %v", e.err)
			}
		}
		if a, b := len(handlers[busy].ended), len(handlers[quiet].ended); a+b > 0 {
			t.Fatalf("%+v: %d more flows of the busy listener and %d of the quiet one have ended", step, a, b)
		}
	}
}

// A burst of datagrams from known and new clients gets through completely.
func TestBurst(t *testing.T) {
	t.Parallel()
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	at := serve(t, "127.0.0.1:0", h, Options{})
	clients := make([]*net.UDPConn, 100)
	for i := range clients {
		clients[i] = dialUDP(t, at)
	}
	for range 2 {
		for _, c := range clients {
			sendText(t, c, "hello")
		}
		for _, c := range clients {
			expectText(t, c, "hello")
		}
	}
}

// A new client's datagrams keep their order, although the first ones are queued.
func TestBacklogKeepsOrder(t *testing.T) {
	t.Parallel()
	far := listenUDP(t, "127.0.0.1:0")
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{addressOf(far)}}
	at := serve(t, "127.0.0.1:0", h, Options{})
	first := dialUDP(t, at)
	c := dialUDP(t, at)
	h.mu.Lock() // blocks the listener
	sendText(t, first, "first")
	for i := range 3 * batchSize {
		sendText(t, c, fmt.Sprint(i))
	}
	h.mu.Unlock()
	expectText(t, far, "first")
	for i := range 3 * batchSize {
		expectText(t, far, fmt.Sprint(i))
	}
}

func TestNoAllocation(t *testing.T) {
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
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

// TestBacklogFreesCapacity checks that the backlog has capacity again once it has been served.
func TestBacklogFreesCapacity(t *testing.T) {
	t.Parallel()
	var w newClientBacklog
	for range 2 {
		n := 0
		for range 2 * maxBacklogBytes / 256 {
			w.add(&clientKey{}, []byte("hello"))
		}
		for ; w.nonEmpty(); n++ {
			w.next()
		}
		if n != maxBacklogBytes/256 {
			t.Errorf("%d have waited", n)
		}
	}
}
