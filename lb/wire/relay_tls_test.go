package wire_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/wire"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// relayPeer is the remote end of one side of a relay.
type relayPeer struct {
	net.Conn
	tcp    *net.TCPConn
	stream *wire.Stream // the relay's end
	keyLog strings.Builder
}

// newRelayPeer connects with the given TLS version, or without TLS for 0.
func newRelayPeer(t *testing.T, version uint16) *relayPeer {
	s, tcp := streamPair(t)
	p := &relayPeer{Conn: tcp, tcp: tcp, stream: s}
	if version != 0 {
		conn := tls.Client(tcp, &tls.Config{InsecureSkipVerify: true, KeyLogWriter: &p.keyLog})
		done := make(chan error, 1)
		go func() { done <- conn.Handshake() }()
		must(t, s.StartTLS(serverTLSConfig(t, version), true, timeout), <-done)
		p.Conn = conn
	}
	return p
}

func (p *relayPeer) closeWrite() error { return p.Conn.(interface{ CloseWrite() error }).CloseWrite() }

func (p *relayPeer) setRelaySendBuffer(t *testing.T, size int) {
	p.stream.Control(func(fd int) { must(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, size)) })
}

// fillRelaySendBuffer makes the relay's socket unwritable, with bytes that bypass TLS, and returns their number.
func (p *relayPeer) fillRelaySendBuffer(t *testing.T) (total int64) {
	for chunk := make([]byte, 1<<20); ; {
		n, err := p.stream.Socket.TryWrite(chunk)
		must(t, err)
		total += int64(n)
		if n == 0 {
			p.setRelaySendBuffer(t, 1)
			return total
		}
	}
}

func send(t *testing.T, to io.Writer, text string) {
	t.Helper()
	_, err := io.WriteString(to, text)
	must(t, err)
}

func expect(t *testing.T, from io.Reader, want string) {
	t.Helper()
	got := make([]byte, len(want))
	n, err := io.ReadFull(from, got)
	if string(got) != want {
		t.Fatalf("read %d bytes %.40q, %v; want %d bytes %.40q", n, got, err, len(want), want)
	}
}

func expectEOF(t *testing.T, from io.Reader) {
	t.Helper()
	if n, err := from.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		t.Fatalf("read %d bytes, %v; want EOF", n, err)
	}
}

// startRelay starts x, and returns a function that waits for its end and returns its error.
func startRelay(t *testing.T, x *wire.Relay, client, server *relayPeer) (wait func() error) {
	pool, err := wire.NewRelayPool(host.Host{}, nil)
	must(t, err)
	t.Cleanup(func() { _ = pool.Close() })
	done := make(chan struct{})
	x.OnDone = func() { close(done) }
	pool.Add(x)
	x.SetClient(client.stream, nil)
	x.SetServer(server.stream, nil)
	must(t, x.Start())
	return func() error {
		t.Helper()
		select {
		case <-done:
		case <-time.After(timeout):
			t.Fatal("the relay has not ended")
		}
		return x.Err
	}
}

func runWithTLSOnEitherSide(t *testing.T, test func(t *testing.T, client, server *relayPeer)) {
	t.Parallel()
	for _, v := range [][2]uint16{{tls.VersionTLS13, 0}, {0, tls.VersionTLS12}, {tls.VersionTLS12, tls.VersionTLS13}} {
		t.Run(fmt.Sprintf("%x", v), func(t *testing.T) {
			t.Parallel()
			test(t, newRelayPeer(t, v[0]), newRelayPeer(t, v[1]))
		})
	}
}

func TestTLSRelayCopiesBothWaysAtOnce(t *testing.T) {
	runWithTLSOnEitherSide(t, func(t *testing.T, client, server *relayPeer) {
		client.setRelaySendBuffer(t, 64<<10)
		server.setRelaySendBuffer(t, 64<<10)
		x := &wire.Relay{AllowHalfClose: true}
		wait := startRelay(t, x, client, server)
		const size = 2<<20 + 1
		data := make([]byte, size)
		rand.Read(data)
		go client.Write(data)
		go server.Write(data)
		expect(t, server, string(data))
		must(t, client.closeWrite())
		expectEOF(t, server)
		expect(t, client, string(data))
		send(t, server, "last")
		must(t, server.closeWrite())
		expect(t, client, "last")
		expectEOF(t, client)
		must(t, wait())
		if x.BytesToServer != size || x.BytesFromServer != size+4 {
			t.Errorf("counted %d and %d bytes, want %d and %d", x.BytesToServer, x.BytesFromServer, size, size+4)
		}
	})
}

func TestTLSRelayForwardsDataBufferedBeforeStart(t *testing.T) {
	runWithTLSOnEitherSide(t, func(t *testing.T, client, server *relayPeer) {
		for _, p := range []*relayPeer{client, server} {
			send(t, p, "ab")
			send(t, p, "c")
			expect(t, p.stream, "a")
		}
		startRelay(t, &wire.Relay{}, client, server)
		expect(t, client, "bc")
		expect(t, server, "bc")
	})
}

func TestTLSRelayEndsAtFINThatArrivedWithData(t *testing.T) {
	runWithTLSOnEitherSide(t, func(t *testing.T, client, server *relayPeer) {
		send(t, client, "last")
		must(t, client.tcp.CloseWrite())
		must(t, startRelay(t, &wire.Relay{}, client, server)())
		expect(t, server, "last")
	})
}

func TestTLSRelayTimesOutOnClientThatDoesNotRead(t *testing.T) {
	runWithTLSOnEitherSide(t, func(t *testing.T, client, server *relayPeer) {
		client.setRelaySendBuffer(t, 1)
		client.stream.SetWriteTimeout(50 * time.Millisecond)
		x := &wire.Relay{EnforceWriteTimeouts: true}
		wait := startRelay(t, x, client, server)
		go io.Copy(server, rand.Reader)
		if err := wait(); err != wire.ErrTimeout {
			t.Fatalf("ended with %v", err)
		}
		must(t, client.stream.Close())
		n, _ := io.Copy(io.Discard, client) // the last record may be incomplete
		if diff := x.BytesFromServer - n; max(diff, -diff) > 16<<10 {
			t.Errorf("counted %d bytes, but the client got %d", x.BytesFromServer, n)
		}
	})
}

func TestTLSRelayWaitsToSendCloseNotify(t *testing.T) {
	t.Parallel()
	client := newRelayPeer(t, tls.VersionTLS12)
	server := newRelayPeer(t, 0)
	filler := client.fillRelaySendBuffer(t)
	must(t, server.closeWrite())
	startRelay(t, &wire.Relay{AllowHalfClose: true}, client, server)
	send(t, client, "still open")
	expect(t, server, "still open")
	_, err := io.CopyN(io.Discard, client.tcp, filler)
	must(t, err)
	expectEOF(t, client)
}

// recordSealer encrypts a client's TLS 1.3 records, because crypto/tls never starts a key update.
type recordSealer struct {
	t        *testing.T
	secret   []byte
	sequence uint64
}

func newRecordSealer(t *testing.T, p *relayPeer) *recordSealer {
	if p.stream.TLS().ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
		t.Fatal("the test needs AES-GCM, which crypto/tls selects on a CPU with AES instructions")
	}
	_, line, _ := strings.Cut(p.keyLog.String(), "CLIENT_TRAFFIC_SECRET_0")
	secret, err := hex.DecodeString(strings.Fields(line)[1])
	must(t, err)
	return &recordSealer{t: t, secret: secret}
}

// expandLabel is HKDF-Expand-Label (RFC 8446, 7.1).
func (s *recordSealer) expandLabel(label string, size int) []byte {
	label = "tls13 " + label
	key, err := hkdf.Expand(sha256.New, s.secret, fmt.Sprintf("\x00%c%c%s\x00", size, len(label), label), size)
	must(s.t, err)
	return key
}

// seal returns a record. The last byte of content is its type.
func (s *recordSealer) seal(content string) string {
	block, err := aes.NewCipher(s.expandLabel("key", 16))
	must(s.t, err)
	aead, err := cipher.NewGCM(block)
	must(s.t, err)
	nonce := s.expandLabel("iv", 12)
	binary.BigEndian.PutUint64(nonce[4:], binary.BigEndian.Uint64(nonce[4:])^s.sequence)
	s.sequence++
	header := binary.BigEndian.AppendUint16([]byte{23, 3, 3}, uint16(len(content)+aead.Overhead()))
	return string(aead.Seal(bytes.Clone(header), nonce, []byte(content), header))
}

func (s *recordSealer) data(text string) string { return s.seal(text + "\x17") }

// keyUpdate returns a KeyUpdate that requests one from the peer.
func (s *recordSealer) keyUpdate() string {
	record := s.seal("\x18\x00\x00\x01\x01\x16")
	s.secret = s.expandLabel("traffic upd", sha256.Size)
	s.sequence = 0
	return record
}

func TestTLSRelayReassemblesRecordsAcrossKeyUpdates(t *testing.T) {
	t.Parallel()
	client := newRelayPeer(t, tls.VersionTLS13)
	server := newRelayPeer(t, 0)
	s := newRecordSealer(t, client)
	wait := startRelay(t, &wire.Relay{}, client, server)
	for cut := range 50 {
		first := s.data("one")
		rest := s.keyUpdate() + s.data("two")
		send(t, client.tcp, first+rest[:cut])
		expect(t, server, "one")
		send(t, client.tcp, rest[cut:])
		expect(t, server, "two")
		send(t, server, "reply")
		expect(t, client, "reply")
	}
	send(t, client.tcp, s.data("last")+s.seal("\x01\x00\x15")) // close_notify, without a FIN
	expect(t, server, "last")
	must(t, wait())
}

func TestTLSRelayEndsAtCorruptRecord(t *testing.T) {
	t.Parallel()
	client := newRelayPeer(t, tls.VersionTLS13)
	server := newRelayPeer(t, 0)
	record := newRecordSealer(t, client).data("once")
	x := &wire.Relay{}
	wait := startRelay(t, x, client, server)
	send(t, client.tcp, record+record)
	if err := wait(); err == nil || x.BytesToServer != 4 {
		t.Errorf("ended with %v after %d bytes", err, x.BytesToServer)
	}
	if _, err := client.Read(make([]byte, 1)); !strings.Contains(fmt.Sprint(err), "bad record MAC") {
		t.Errorf("the client got %v, want an alert", err)
	}
}

func TestTLSRelayLimitsUnreadKeyUpdates(t *testing.T) {
	t.Parallel()
	client := newRelayPeer(t, tls.VersionTLS13)
	server := newRelayPeer(t, 0)
	s := newRecordSealer(t, client)
	client.fillRelaySendBuffer(t)
	wait := startRelay(t, &wire.Relay{}, client, server)
	var records bytes.Buffer
	for range 4000 {
		records.WriteString(s.keyUpdate() + s.data("x"))
	}
	go records.WriteTo(client.tcp)
	if err := wait(); !strings.Contains(fmt.Sprint(err), "key updates") {
		t.Errorf("ended with %v", err)
	}
}
