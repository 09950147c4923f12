package quicserver

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/listen"
)

const testTimeout = 30 * time.Second

var testCertificate = sync.OnceValue(func() tls.Certificate {
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
})

// testProcess stands for a weir process. It answers each stream with its name followed by the stream's content.
type testProcess struct {
	*Server
	t        *testing.T
	name     string
	set      *listen.SocketSet
	settings atomic.Pointer[Settings]
	log      lockedBuffer

	onlyReserveLeft atomic.Bool
}

type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func newTestProcess(t *testing.T, name string) *testProcess {
	p := &testProcess{t: t, name: name}
	p.settings.Store(&Settings{MaxStreams: 8, StreamBufferSize: 64 << 10, HandshakeTimeout: time.Minute, GSO: true})
	log, err := errorlog.NewOutputSet(errorlog.Options{Stderr: &p.log}).Open([]errorlog.Target{{Level: errorlog.Info, Stderr: true}})
	must(t, err)
	p.Server = New(Options{
		Log: log, TLSConfig: &tls.Config{Certificates: []tls.Certificate{testCertificate()}, NextProtos: []string{"test"}},
		Settings: func(_ *listen.Socket, local netip.AddrPort) Settings {
			s := *p.settings.Load()
			if s.VirtualIP.IsValid() {
				s.VirtualIP = local.Addr() // every address is a virtual IP
			}
			return s
		},
		HasCapacity: func(useReserve bool) bool { return useReserve || !p.onlyReserveLeft.Load() },
		ConnContext: func(ctx context.Context, _ *listen.Socket) context.Context { return ctx },
		Accept:      func(c *quic.Conn) { go p.echo(c) },
	})
	p.set = listen.New(listen.Config{
		ServeUDP: func(f *os.File, s *listen.Socket, spec *listen.AddressSpec) (listen.DatagramServer, error) {
			return p.Serve(f, s, &spec.Options)
		},
		Bind: func(spec *listen.AddressSpec) (*os.File, error) {
			if f, err := p.DupBoundSocket(spec.Addr); f != nil || err != nil {
				return f, err
			}
			return listen.Bind(spec)
		},
		ReportError: func(err error) { t.Error(err) },
	})
	t.Cleanup(p.kill)
	return p
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (p *testProcess) echo(c *quic.Conn) {
	for {
		s, err := c.AcceptStream(context.Background())
		if err != nil {
			return
		}
		body, _ := io.ReadAll(s)
		s.Write(append([]byte(p.name), body...))
		s.Close()
		s.ReleaseStreamCredit()
	}
}

func (p *testProcess) configure(change func(*Settings)) *testProcess {
	s := *p.settings.Load()
	change(&s)
	p.settings.Store(&s)
	return p
}

// listen makes addrs the process's only addresses.
func (p *testProcess) listen(addrs ...netip.AddrPort) *testProcess {
	p.t.Helper()
	var specs []listen.AddressSpec
	for _, a := range addrs {
		specs = append(specs, listen.AddressSpec{Addr: a, UDP: true, QUIC: true, Options: listen.SocketOptions{DualStack: true}})
	}
	change, err := p.set.Open(specs)
	must(p.t, err)
	must(p.t, change.Commit())
	return p
}

// upgrade hands the sockets to a new process, which listens on addrs.
func (p *testProcess) upgrade(name string, addrs ...netip.AddrPort) *testProcess {
	p.t.Helper()
	next := newTestProcess(p.t, name)
	files, _, err := p.set.ExportFDs()
	must(p.t, err)
	for _, f := range files {
		fd, err := dupFD(int(f.Fd()))
		must(p.t, err)
		must(p.t, next.set.ImportFDs([]int{fd}, false))
		f.Close()
	}
	must(p.t, p.set.PauseAccepting())
	next.Load(p.Save())
	return next.listen(addrs...)
}

// kill ends the process without notifying its clients.
func (p *testProcess) kill() {
	p.set.Close()
	p.Close()
}

func (p *testProcess) isReading() (reading bool) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, k := range p.sockets {
		reading = reading || k.stopReader != nil
	}
	return reading
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(testTimeout); !done(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// testClient is a client socket that records what it receives, and that can divert what it sends.
type testClient struct {
	net.PacketConn
	t         *testing.T
	transport *quic.Transport
	tokens    quic.TokenStore
	divertTo  atomic.Pointer[net.UDPAddr]
	retries   atomic.Int64
	senders   sync.Map // address → true
	lastShort atomic.Pointer[[]byte]

	maxDatagramSize atomic.Int64 // if set, larger datagrams from the server are lost
}

func newTestClient(t *testing.T) *testClient {
	conn, err := net.ListenPacket("udp4", "127.0.0.1:0")
	must(t, err)
	c := &testClient{PacketConn: conn, t: t}
	c.transport = &quic.Transport{Conn: c}
	t.Cleanup(func() { c.transport.Close(); conn.Close() })
	return c
}

func (c *testClient) SetReadBuffer(int) error  { return nil }
func (c *testClient) SetWriteBuffer(int) error { return nil }

func (c *testClient) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := c.PacketConn.ReadFrom(b)
	if limit := c.maxDatagramSize.Load(); limit > 0 && int64(n) > limit {
		return c.ReadFrom(b)
	}
	if err == nil {
		c.senders.Store(from.String(), true)
		if b[0]&0xb0 == 0xb0 {
			c.retries.Add(1)
		}
	}
	return n, from, err
}

func (c *testClient) WriteTo(b []byte, to net.Addr) (int, error) {
	if b[0]&longHeaderBit == 0 {
		c.lastShort.Store(new(append([]byte(nil), b...)))
	}
	if other := c.divertTo.Load(); other != nil {
		to = other
	}
	return c.PacketConn.WriteTo(b, to)
}

func (c *testClient) tryDial(addr netip.AddrPort) (*quic.Conn, error) {
	return c.transport.Dial(c.t.Context(), net.UDPAddrFromAddrPort(addr), &tls.Config{InsecureSkipVerify: true, ServerName: "a", NextProtos: []string{"test"}},
		&quic.Config{HandshakeIdleTimeout: testTimeout, MaxIdleTimeout: 2 * testTimeout, TokenStore: c.tokens})
}

// dial connects and checks which process answers.
func (c *testClient) dial(addr netip.AddrPort, want string) *quic.Conn {
	c.t.Helper()
	conn, err := c.tryDial(addr)
	must(c.t, err)
	expectAnswer(c.t, conn, want)
	return conn
}

func request(c *quic.Conn, body string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	s, err := c.OpenStreamSync(ctx)
	if err != nil {
		return "", err
	}
	s.SetDeadline(time.Now().Add(testTimeout))
	io.WriteString(s, body)
	s.Close()
	answer, err := io.ReadAll(s)
	return string(answer), err
}

func expectAnswer(t *testing.T, c *quic.Conn, from string) {
	t.Helper()
	body := strings.Repeat("0123456789", 20_000)
	if got, err := request(c, body); err != nil || got != from+body {
		t.Fatalf("got %.10q (%d bytes), %v; want an answer from %s", got, len(got), err, from)
	}
}

func withIP(addr netip.AddrPort, ip string) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(ip), addr.Port())
}
