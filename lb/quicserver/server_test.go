package quicserver

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/listen"
)

func TestUpgradesKeepConnections(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	processes := []*testProcess{newTestProcess(t, "a").listen(addr)}
	conns := []*quic.Conn{client.dial(addr, "a")}
	for _, name := range []string{"b", "c", "d"} {
		old := processes[len(processes)-1]
		processes = append(processes, old.upgrade(name, addr))
		await(t, "the old process stops reading", func() bool { return !old.isReading() })
		must(t, old.set.Close())
		conns = append(conns, client.dial(addr, name))
		for i, c := range conns {
			expectAnswer(t, c, processes[i].name)
		}
	}
	for _, i := range []int{1, 3, 2} { // one in the middle, then the reader, then its successor as reader
		processes[i].kill()
		expectAnswer(t, conns[0], "a")
	}
}

func TestRollback(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	a := newTestProcess(t, "a").listen(addr)
	toA := client.dial(addr, "a")
	b := a.upgrade("b", addr)
	await(t, "the old process stops reading", func() bool { return !a.isReading() })
	toB := client.dial(addr, "b")
	must(t, b.set.PauseAccepting())
	a.set.ResumeAccepting()
	await(t, "the new process stops reading", func() bool { return !b.isReading() })
	client.dial(addr, "a")
	expectAnswer(t, toA, "a")
	expectAnswer(t, toB, "b")
}

func TestUpgradeToProcessWithoutQUIC(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	a := newTestProcess(t, "a").listen(addr)
	conn := client.dial(addr, "a")
	a.upgrade("b")
	must(t, a.set.Close())
	expectAnswer(t, conn, "a")
	expectRefused(t, client, addr)
}

func expectRefused(t *testing.T, client *testClient, addr netip.AddrPort) {
	t.Helper()
	_, err := client.tryDial(addr)
	if e, ok := errors.AsType[*quic.TransportError](err); !ok || e.ErrorCode != quic.ConnectionRefused {
		t.Fatalf("got %v, want CONNECTION_REFUSED", err)
	}
}

// A local user who connects to the relay socket must not be able to claim a socket.
func TestLinkNeedsSecret(t *testing.T) {
	t.Parallel()
	a := newTestProcess(t, "a").listen(loopback.FreeAddr(t))
	other := newTestProcess(t, "other")
	conn, err := net.DialUnix(relayNetwork, nil, relayAddr(a.id))
	must(t, err)
	defer conn.Close()
	conn.Write(other.helloMessage("dial", other.id, a.id))
	conn.SetDeadline(time.Now().Add(testTimeout))
	if n, err := conn.Read(make([]byte, 100)); err != io.EOF {
		t.Fatalf("read %d bytes, %v; want EOF", n, err)
	}
}

func TestReloadKeepsConnections(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	p := newTestProcess(t, "a").listen(addr)
	first := client.dial(addr, "a")
	p.configure(func(s *Settings) {
		s.AlwaysSendRetry = true
		s.GSO = false
	}).SetClusterSecrets([]Secret{{1}})
	second := client.dial(addr, "a")
	if client.retries.Load() == 0 {
		t.Error("the new settings do not apply")
	}
	p.listen() // removes the address
	expectRefused(t, client, addr)
	p.Tick(time.Now().Add(time.Hour))
	expectAnswer(t, first, "a")
	p.listen(addr)
	third := client.dial(addr, "a")
	p.listen(withIP(addr, "0.0.0.0"))
	expectAnswer(t, second, "a")

	p.listen()
	for _, c := range []*quic.Conn{first, second, third} {
		c.CloseWithError(0, "")
	}
	await(t, "the sockets and endpoints are released", func() bool {
		p.Tick(time.Now())
		p.mu.RLock()
		defer p.mu.RUnlock()
		return len(p.sockets)+len(p.endpoints)+len(p.endpointsByKey) == 0
	})
}

func TestResponsesLeaveFromClientsDestination(t *testing.T) {
	t.Parallel()
	for _, wildcard := range []string{"0.0.0.0", "::"} {
		addr := withIP(loopback.FreeAddr(t), "127.0.0.9")
		client := newTestClient(t)
		if probe, err := listen.Bind(&listen.AddressSpec{Addr: netip.AddrPortFrom(netip.MustParseAddr(wildcard), 0), UDP: true}); err != nil {
			continue // no IPv6
		} else {
			probe.Close()
		}
		a := newTestProcess(t, "a").configure(func(s *Settings) { s.AlwaysSendRetry = true }).listen(withIP(addr, wildcard))
		conn := client.dial(addr, "a")
		a.upgrade("b", withIP(addr, wildcard))
		await(t, "the old process stops reading", func() bool { return !a.isReading() })
		expectAnswer(t, conn, "a")
		for sender := range client.senders.Range {
			if sender != addr.String() {
				t.Errorf("listening on %s: a packet came from %s instead of %s", wildcard, sender, addr)
			}
		}
	}
}

func TestBlockIPs(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	p := newTestProcess(t, "a").listen(withIP(addr, "0.0.0.0"))
	conn := client.dial(addr, "a")
	p.BlockIPs([]netip.Addr{addr.Addr()})
	expectAnswer(t, conn, "a")
	newcomer, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer newcomer.Close()
	other := withIP(addr, "127.0.0.2")
	for _, to := range []netip.AddrPort{addr, other} {
		newcomer.WriteToUDPAddrPort(junkInitial(0x0a0a0a0a), to)
	}
	newcomer.SetDeadline(time.Now().Add(testTimeout))
	if _, from, err := newcomer.ReadFromUDPAddrPort(make([]byte, maxPacketSize)); from != other {
		t.Errorf("the first version negotiation came from %s, %v", from, err)
	}
}

// tokenStore keeps the latest token for any number of connections.
type tokenStore struct {
	token atomic.Pointer[quic.ClientToken]
}

func (s *tokenStore) Pop(string) *quic.ClientToken      { return s.token.Load() }
func (s *tokenStore) Put(_ string, t *quic.ClientToken) { s.token.CompareAndSwap(nil, t) }

func TestAddressTokensAreValidOnOtherNodes(t *testing.T) {
	t.Parallel()
	tokens := &tokenStore{}
	for i, c := range []struct {
		secret    byte
		wantRetry bool
	}{{1, true}, {1, false}, {2, true}} {
		addr := loopback.FreeAddr(t)
		client := newTestClient(t)
		client.tokens = tokens
		newTestProcess(t, "a").configure(func(s *Settings) { s.AlwaysSendRetry = true }).listen(addr).SetClusterSecrets([]Secret{{c.secret}})
		client.dial(addr, "a")
		await(t, "the client has a token", func() bool { return tokens.token.Load() != nil })
		if got := client.retries.Load() > 0; got != c.wantRetry {
			t.Errorf("node %d: Retry is %v", i, got)
		}
	}
}

func TestStatelessResetAfterFailover(t *testing.T) {
	t.Parallel()
	for _, virtual := range []bool{true, false} {
		addr := loopback.FreeAddr(t)
		next := loopback.FreeAddr(t)
		client := newTestClient(t)
		a := newTestProcess(t, "a")
		b := newTestProcess(t, "b")
		if virtual {
			b.hostID = func() string { return "another host" }
			b.settings.Store(a.configure(func(s *Settings) { s.VirtualIP = addr.Addr() }).settings.Load())
		}
		a.listen(addr).SetClusterSecrets([]Secret{{1}})
		b.listen(next).SetClusterSecrets([]Secret{{2}, {1}}) // the keys have rotated meanwhile
		conn := client.dial(addr, "a")
		a.kill()
		client.divertTo.Store(net.UDPAddrFromAddrPort(next))
		if _, err := request(conn, "x"); !errors.As(err, new(*quic.StatelessResetError)) {
			t.Errorf("virtual IP %v: got %v, want a stateless reset", virtual, err)
		}
	}
}

// A copy of a packet must not obtain the reset token of a connection that may be alive.
func TestNoStatelessResetForLiveConnections(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, ip           string
		virtual, otherHost bool
	}{
		{"another process of the same host", "127.0.0.1", false, false},
		{"the same address on another host", "127.0.0.1", false, true},
		{"another virtual IP on another host", "127.0.0.2", true, true},
	} {
		addr := loopback.FreeAddr(t)
		other := withIP(loopback.FreeAddr(t), c.ip)
		client := newTestClient(t)
		a := newTestProcess(t, "a")
		b := newTestProcess(t, "b")
		if c.virtual {
			b.settings.Store(a.configure(func(s *Settings) { s.VirtualIP = addr.Addr() }).settings.Load())
		}
		if c.otherHost {
			b.hostID = func() string { return "another host" }
			b.processLiveness.dead = map[processID]bool{a.id: true} // it has no relay socket there
		}
		a.listen(addr).SetClusterSecrets([]Secret{{1}})
		b.listen(other).SetClusterSecrets([]Secret{{1}})
		client.dial(addr, "a")
		observer, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(other))
		must(t, err)
		defer observer.Close()
		observer.Write(append(*client.lastShort.Load(), make([]byte, 50)...))
		observer.Write(junkInitial(0x0a0a0a0a)) // the version negotiation marks the end
		observer.SetDeadline(time.Now().Add(testTimeout))
		response := make([]byte, maxPacketSize)
		if _, err := observer.Read(response); err != nil || response[0]&longHeaderBit == 0 {
			t.Errorf("%s: got a stateless reset, or %v", c.name, err)
		}
	}
}

// junkInitial returns an Initial packet with a random connection ID and content.
func junkInitial(version uint32) []byte {
	b := make([]byte, 1200)
	rand.Read(b)
	copy(b, []byte{0xc0, byte(version >> 24), byte(version >> 16), byte(version >> 8), byte(version), 8})
	copy(b[14:], []byte{0, 0, 0x44, 0x9e}) // no source ID, no token, 1182 bytes
	return b
}

func TestInitialFlood(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	p := newTestProcess(t, "a").listen(addr)
	flooder, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(addr))
	must(t, err)
	defer flooder.Close()
	for retries, end := 0, time.Now().Add(testTimeout); retries < 100; {
		for range 20 {
			flooder.Write(junkInitial(1))
		}
		flooder.SetReadDeadline(time.Now().Add(5 * time.Millisecond))
		for ; ; retries++ {
			if _, err := flooder.Read(make([]byte, maxPacketSize)); err != nil {
				break
			}
		}
		if n := p.handshakes.count(); n > handshakesBeforeRetryPacket || time.Now().After(end) {
			t.Fatalf("%d handshakes in progress after %d Retry packets", n, retries)
		}
	}
	client.dial(addr, "a")
}

func TestHandshakeLimits(t *testing.T) {
	t.Parallel()
	var h handshakeLimiter
	var releases []func()
	for network := range maxHandshakes/maxHandshakesPerClient + 1 {
		for host := range maxHandshakesPerClient + 1 {
			ip := net.IP{0: 0x20, 7: byte(network), 14: byte(host >> 8), 15: byte(host)}
			release := h.acquire(&net.UDPAddr{IP: ip})
			if want := host < maxHandshakesPerClient && len(releases) < maxHandshakes; (release != nil) != want {
				t.Fatalf("handshake %d of network %d: admitted is %v", host, network, !want)
			} else if want {
				releases = append(releases, release)
			}
		}
	}
	for _, release := range releases {
		release()
		release()
	}
	if h.count() != 0 || len(h.byClient) != 0 {
		t.Errorf("%d handshakes of %d clients remain", h.count(), len(h.byClient))
	}
}

func TestSmallBufferWarning(t *testing.T) {
	t.Parallel()
	p := newTestProcess(t, "a")
	options := listen.SocketOptions{RcvBuf: math.MaxInt32, SndBuf: 64 << 10} // the first is beyond root's limit too
	change, err := p.set.Open([]listen.AddressSpec{
		{Addr: loopback.FreeAddr(t), UDP: true, QUIC: true, Options: options}, {Addr: loopback.FreeAddr(t), UDP: true, QUIC: true, Options: options},
	})
	must(t, err)
	must(t, change.Commit())
	if log := p.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, `"sysctl -w net.core.rmem_max=2147483647"`) {
		t.Errorf("log:\n%s", log)
	}
}

// Processes of different versions exchange these bytes.
func TestPacketMessageFormat(t *testing.T) {
	t.Parallel()
	p := &packet{remote: netip.MustParseAddrPort("192.0.2.1:258"), local: netip.MustParseAddr("192.0.2.2"), tos: 2, size: 1, data: [maxPacketSize]byte{'x'}}
	const mapped = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xc0\x00\x02"
	const want = "\x01\x02\x00\x00\x00\x00" + mapped + "\x01\x00\x00\x00\x00" + mapped + "\x02\x02x"
	if got := appendPacketMessage(nil, p); got[0] != 'p' || string(got[3:]) != want { // the address family is in native byte order
		t.Errorf("got %q", got)
	}
}

func FuzzPacketMessage(f *testing.F) {
	f.Add(appendPacketMessage(nil, &packet{
		remote: netip.MustParseAddrPort("[fe80::1%2]:1"),
		local:  netip.IPv6Loopback(),
		size:   30,
		data:   [maxPacketSize]byte{0xc0, 5: connIDLen},
	}))
	f.Add(junkInitial(1))
	f.Fuzz(func(t *testing.T, b []byte) {
		var p, again packet
		if id, ok := parseConnID(b); ok && !bytes.Contains(b, id[:]) {
			t.Errorf("connection ID %x", id)
		}
		if parsePacketMessage(b, &p) && (!parsePacketMessage(appendPacketMessage(nil, &p), &again) || p != again) {
			t.Errorf("%v changed to %v", p.remote, again.remote)
		}
	})
}

func TestHandshakeLimitsFollowMaxConns(t *testing.T) {
	t.Parallel()
	for maxConns, want := range map[int]int{1: 64, 1024: 256, 1 << 20: maxHandshakesPerClient} {
		s := &Server{}
		s.SetMaxConns(maxConns)
		admitted := 0
		for s.handshakes.acquire(&net.UDPAddr{IP: net.IP{192, 0, 2, 1}}) != nil {
			admitted++
		}
		if admitted != want || !s.handshakes.needsRetry() {
			t.Errorf("%d connections: %d handshakes of one client, want %d", maxConns, admitted, want)
		}
	}
}

// Until the path MTU is known, no datagram is larger than every path must support.
func TestHandshakeFitsSmallestPath(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	newTestProcess(t, "a").listen(addr)
	client.maxDatagramSize.Store(1200)
	client.dial(addr, "a")
}

// When little capacity is left, a client with many connections waits until it has closed one.
func TestReserveIsForClientsWithFewConns(t *testing.T) {
	t.Parallel()
	addr := loopback.FreeAddr(t)
	client := newTestClient(t)
	p := newTestProcess(t, "a").listen(addr)
	var last *quic.Conn
	for range maxReserveConnsPerClient {
		conn, err := client.tryDial(addr)
		must(t, err)
		last = conn
	}
	p.onlyReserveLeft.Store(true)
	p.mu.RLock()
	k := slices.Collect(maps.Values(p.sockets))[0]
	p.mu.RUnlock()
	admits := func(remote string) bool {
		return p.endpointForNewConn(k, &packet{remote: netip.MustParseAddrPort(remote), local: addr.Addr()}) != nil
	}
	if admits("127.0.0.1:1") || !admits("127.0.0.2:1") {
		t.Error("the reserve is not kept for the other client")
	}
	must(t, last.CloseWithError(0, ""))
	client.dial(addr, "a")
}
