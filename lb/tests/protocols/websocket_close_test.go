package protocols

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/http3"
	"github.com/weir-lb/weir/lb/lbtest"
)

const (
	wsText        = "\x81\x02hi"
	wsRestart     = "\x88\x02\x03\xf4"
	wsNormalClose = "\x88\x02\x03\xe8"
	wsClientClose = "\x88\x82\x00\x00\x00\x00\x03\xf4"
	wsOtherAddr   = "127.0.0.2:8080"

	withRestartCode = "proxy_websocket_close_code 1012;"
)

// errStreamCanceled is the end of an HTTP/2 or HTTP/3 stream that weir has reset.
var errStreamCanceled = errors.New("stream canceled")

// wsSite is a balancer whose backend accepts every upgrade, and leaves the connection to the test.
type wsSite struct {
	*lbtest.Balancer
	t       *testing.T
	servers chan net.Conn
}

// startWSSite starts a wsSite whose backend sends greeting together with the 101 response.
func startWSSite(t *testing.T, directives, greeting string) *wsSite {
	s := &wsSite{t: t, servers: make(chan net.Conn, 1)}
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: " + c.Header("Upgrade") + "\r\nConnection: Upgrade\r\n\r\n" + greeting)
		s.servers <- c.Conn
		<-t.Context().Done()
	})
	s.Balancer = fixture.StartH3(t, directives+`listen `+wsOtherAddr+`; location / { proxy_pass http://`+be.Addr()+`;
		proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; }`)
	return s
}

func (s *wsSite) accept() *lbtest.Client {
	s.t.Helper()
	select {
	case conn := <-s.servers:
		return lbtest.NewClient(s.t, conn)
	case <-time.After(lbtest.Timeout):
		s.t.Fatal("no upgrade has reached the backend")
		return nil
	}
}

func (s *wsSite) closeWebSockets(ctx context.Context, period time.Duration) {
	s.CloseWebSockets(ctx, []netip.Addr{netip.MustParseAddr("127.0.0.1")}, period)
}

func (s *wsSite) expectNormalEnd() {
	s.t.Helper()
	s.Access.Await(s.t, "GET /ws ")
	if log := s.Errors.String(); strings.Contains(log, "upgraded connection") || strings.Contains(log, "[error]") {
		s.t.Errorf("logged %s", log)
	}
}

// wsClient is the client's side of a tunnel in any version of HTTP.
type wsClient struct {
	t        *testing.T
	send     func(data string)
	receive  func() (data string, err error) // io.EOF is a clean end
	close    func()
	isStream bool // of HTTP/2 or HTTP/3
	received string
}

func (c *wsClient) expect(want string) {
	c.t.Helper()
	var got strings.Builder
	got.WriteString(c.received)
	for got.Len() < len(want) {
		data, err := c.receive()
		if err != nil {
			c.t.Fatalf("%v after %d bytes of %.20q", err, got.Len(), want)
		}
		got.WriteString(data)
	}
	if !strings.HasPrefix(got.String(), want) {
		c.t.Fatalf("got %.20q, want %.20q", got.String(), want)
	}
	c.received = got.String()[len(want):]
}

func (c *wsClient) expectEOF() {
	c.t.Helper()
	c.expectEnd(io.EOF)
}

// expectCutOff expects the end of the connection, or the reset of the stream, without further data.
func (c *wsClient) expectCutOff() {
	c.t.Helper()
	if c.isStream {
		c.expectEnd(errStreamCanceled)
	} else {
		c.expectEOF()
	}
}

func (c *wsClient) expectEnd(want error) {
	c.t.Helper()
	var err error
	for c.received == "" && err == nil {
		c.received, err = c.receive()
	}
	if c.received != "" || err != want {
		c.t.Fatalf("got %.20q, %v; want %v", c.received, err, want)
	}
}

func (s *wsSite) upgrade(c *lbtest.Client, protocol string) *wsClient {
	c.Send("GET /ws HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: " + protocol + "\r\n\r\n")
	if r := c.ReadResponse(); r.Status != 101 {
		s.t.Fatal(r)
	}
	buf := make([]byte, 64<<10)
	receive := func() (string, error) {
		_ = c.SetReadDeadline(time.Now().Add(lbtest.Timeout))
		n, err := io.ReadAtLeast(c, buf, 1)
		return string(buf[:n]), err
	}
	return &wsClient{t: s.t, send: c.Send, receive: receive, close: func() { _ = c.Close() }}
}

func (s *wsSite) openHTTP1() *wsClient { return s.upgrade(s.Dial(fixture.Addr), "websocket") }

func (s *wsSite) openTLS() *wsClient {
	c, err := s.Dial(fixture.TLSAddr).TLS(&tls.Config{InsecureSkipVerify: true})
	if err != nil {
		s.t.Fatal(err)
	}
	return s.upgrade(c, "websocket")
}

func (s *wsSite) openHTTP2() *wsClient {
	return s.openHTTP2Stream(fixture.NewFramer(s.t, s.Dial(fixture.Addr)), 1)
}

func (s *wsSite) openHTTP2Stream(f *fixture.Framer, id uint32) *wsClient {
	f.SendHeaders(id, false, "CONNECT /ws", ":protocol: websocket")
	hasEnded := false
	receive := func() (string, error) {
		for !hasEnded {
			switch got, ok := f.Next(); {
			case !ok:
				return "", io.ErrUnexpectedEOF
			case got.Stream != id:
			case got.Type == http2.FrameRSTStream && http2.ErrorCode(binary.BigEndian.Uint32([]byte(got.Payload))) == http2.Cancel:
				return "", errStreamCanceled
			case got.Type == http2.FrameData:
				hasEnded = got.Has(http2.FlagEndStream)
				return got.Payload, nil
			}
		}
		return "", io.EOF
	}
	return &wsClient{
		t:        s.t,
		send:     func(data string) { f.SendData(id, false, data) },
		receive:  receive,
		close:    func() { f.SendData(id, true, "") },
		isStream: true,
	}
}

func (s *wsSite) openHTTP3() *wsClient { return s.openHTTP3Stream(s.DialHTTP3(fixture.TLSAddr)) }

func (s *wsSite) openHTTP3Stream(c *lbtest.HTTP3Client) *wsClient {
	stream := c.Open(lbtest.HTTP3Request("CONNECT /ws", ":protocol: websocket"))
	if frameType, _, err := stream.ReadFrame(); frameType != 1 || err != nil {
		s.t.Fatal(frameType, err)
	}
	receive := func() (string, error) {
		_, payload, err := stream.ReadFrame()
		if reset, ok := errors.AsType[*quic.StreamError](err); ok && http3.ErrorCode(reset.ErrorCode) == http3.RequestCancelled {
			err = errStreamCanceled
		}
		return payload, err
	}
	return &wsClient{
		t:        s.t,
		send:     func(data string) { stream.Send(lbtest.HTTP3Data(data)) },
		receive:  receive,
		close:    func() { _ = stream.Close() },
		isStream: true,
	}
}

// forEachWebSocket runs test in each version of HTTP, with a WebSocket whose client has received greeting.
func forEachWebSocket(t *testing.T, directives, greeting string, test func(s *wsSite, client *wsClient, server *lbtest.Client)) {
	for name, open := range map[string]func(*wsSite) *wsClient{
		"HTTP1": (*wsSite).openHTTP1, "TLS": (*wsSite).openTLS, "HTTP2": (*wsSite).openHTTP2, "HTTP3": (*wsSite).openHTTP3,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWSSite(t, directives, greeting)
			client := open(s)
			client.expect(greeting)
			test(s, client, s.accept())
		})
	}
}

// finishCloseHandshake answers the Close frame that the client has received.
func (s *wsSite) finishCloseHandshake(client *wsClient, server *lbtest.Client) {
	s.t.Helper()
	client.send(wsClientClose)
	server.Expect(wsClientClose)
	server.Send(wsText + wsRestart)
	_ = server.Close()
	client.expectEOF()
	client.close()
	s.expectNormalEnd()
}

// finishCutOff checks that the tunnel ends without a Close frame for either side, and that this is no error.
func (s *wsSite) finishCutOff(client *wsClient, server *lbtest.Client) {
	s.t.Helper()
	client.expectCutOff()
	if !client.isStream {
		client.close()
	}
	server.AwaitClose()
	_ = server.Close()
	s.expectNormalEnd()
}

// Many clients reconnect only if their WebSocket ends without a Close frame.
func TestWebSocketEndsWithoutCloseFrameByDefault(t *testing.T) {
	t.Parallel()
	forEachWebSocket(t, "", wsText, func(s *wsSite, client *wsClient, server *lbtest.Client) {
		s.closeWebSockets(s.t.Context(), time.Hour)
		s.closeWebSockets(s.t.Context(), 0)
		s.finishCutOff(client, server)
	})
}

func TestWebSocketIsCutOffBetweenFrames(t *testing.T) {
	t.Parallel()
	forEachWebSocket(t, "", wsText[:3], func(s *wsSite, client *wsClient, server *lbtest.Client) {
		s.closeWebSockets(s.t.Context(), 0)
		server.Send(wsText[3:] + wsText)
		client.expect(wsText[3:])
		s.finishCutOff(client, server)
	})
}

func TestCutOffWebSocketEndsIfPeersStayOpen(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	forEachWebSocket(t, "", wsText, func(s *wsSite, client *wsClient, server *lbtest.Client) {
		s.closeWebSockets(s.t.Context(), 0)
		client.expectCutOff()
		server.AwaitClose()
		s.expectNormalEnd()
	})
}

func TestCutOffWebSocketLeavesItsConnectionOpen(t *testing.T) {
	t.Parallel()
	s := startWSSite(t, "", wsText)
	h2 := fixture.NewFramer(t, s.Dial(fixture.Addr))
	h3 := s.DialHTTP3(fixture.TLSAddr)
	for _, open := range []func() *wsClient{
		func() *wsClient { return s.openHTTP2Stream(h2, 1) },
		func() *wsClient { return s.openHTTP2Stream(h2, 3) },
		func() *wsClient { return s.openHTTP3Stream(h3) },
		func() *wsClient { return s.openHTTP3Stream(h3) },
	} {
		client := open()
		client.expect(wsText)
		server := s.accept()
		s.closeWebSockets(t.Context(), 0)
		s.finishCutOff(client, server)
	}
}

func TestCloseIdleWebSocket(t *testing.T) {
	t.Parallel()
	forEachWebSocket(t, withRestartCode, wsText, func(s *wsSite, client *wsClient, server *lbtest.Client) {
		s.closeWebSockets(s.t.Context(), time.Hour)
		client.expect(wsRestart)
		s.closeWebSockets(s.t.Context(), 0)
		s.finishCloseHandshake(client, server)
	})
}

// The header of the first frame starts in the packet of the 101 response.
func TestCloseWebSocketWaitsForEndOfLargeFrame(t *testing.T) {
	t.Parallel()
	const size = 1<<20 + 1
	large := string(binary.BigEndian.AppendUint64([]byte("\x82\x7f"), size)) + strings.Repeat("\x81", size)
	forEachWebSocket(t, withRestartCode, large[:5], func(s *wsSite, client *wsClient, server *lbtest.Client) {
		relay := func(sent, want string) {
			done := make(chan struct{})
			go func() {
				defer close(done)
				_, _ = io.WriteString(server.Conn, sent) // the client notices an error
			}()
			client.expect(want)
			fixture.AwaitClosed(s.t, "the end of the server's write", done)
		}
		start := large[5:] + wsText + large[:size/2]
		relay(start, start)
		s.closeWebSockets(s.t.Context(), 0)
		relay(large[size/2:]+large, large[size/2:]+wsRestart)
		s.finishCloseHandshake(client, server)
	})
}

func TestCloseWebSocketLetsServerFinishItsOwnClose(t *testing.T) {
	t.Parallel()
	for _, directives := range []string{"", withRestartCode} {
		forEachWebSocket(t, directives, wsText+wsNormalClose, func(s *wsSite, client *wsClient, server *lbtest.Client) {
			s.closeWebSockets(s.t.Context(), 0)
			s.finishCloseHandshake(client, server)
		})
	}
}

func TestCloseWebSocketLeavesInvalidFramingAlone(t *testing.T) {
	t.Parallel()
	forEachWebSocket(t, withRestartCode, "hello", func(s *wsSite, client *wsClient, server *lbtest.Client) {
		s.closeWebSockets(s.t.Context(), 0)
		server.Send(wsText)
		_ = server.Close()
		client.expect(wsText)
		client.expectEOF()
	})
}

func TestResetAfterWebSocketCloseIsNormalEnd(t *testing.T) {
	t.Parallel()
	forEachWebSocket(t, withRestartCode, wsText, func(s *wsSite, client *wsClient, server *lbtest.Client) {
		s.closeWebSockets(s.t.Context(), 0)
		client.expect(wsRestart)
		(&lbtest.Call{Conn: server.Conn}).Reset()
		client.expectEOF()
		client.close()
		s.expectNormalEnd()
	})
}

func TestClosedWebSocketEndsWithoutAnswer(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	forEachWebSocket(t, withRestartCode, wsText, func(s *wsSite, client *wsClient, server *lbtest.Client) {
		s.closeWebSockets(s.t.Context(), 0)
		client.expect(wsRestart)
		client.expectEOF()
		server.AwaitClose()
		s.expectNormalEnd()
	})
}

func TestCloseWebSocketsLeavesOtherTunnelsAlone(t *testing.T) {
	t.Parallel()
	s := startWSSite(t, withRestartCode, wsText)
	others := map[*wsClient]*lbtest.Client{}
	for addr, protocol := range map[string]string{wsOtherAddr: "websocket", fixture.Addr: "other"} {
		client := s.upgrade(s.Dial(addr), protocol)
		client.expect(wsText)
		others[client] = s.accept()
	}
	selected := s.openHTTP1()
	selected.expect(wsText)
	s.closeWebSockets(t.Context(), 0)
	selected.expect(wsRestart)
	for client, server := range others {
		server.Send(wsText)
		client.expect(wsText)
	}
}

func TestCloseWebSocketsSpreadsOverPeriod(t *testing.T) {
	t.Parallel()
	s := startWSSite(t, withRestartCode, wsText)
	received := make(chan string, 2)
	var servers []*lbtest.Client
	for range 2 {
		client := s.openHTTP1()
		client.expect(wsText)
		servers = append(servers, s.accept())
		go func() {
			data, _ := client.receive() // empty after an error
			received <- data
		}()
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		s.closeWebSockets(ctx, time.Hour)
	}()
	if got := <-received; got != wsRestart || !fixture.Pending(returned) {
		t.Fatalf("the first client got %q, or CloseWebSockets has returned", got)
	}
	cancel()
	fixture.AwaitClosed(t, "the return of CloseWebSockets", returned)
	for _, server := range servers {
		server.Send(wsText)
	}
	if got := <-received; got != wsText {
		t.Errorf("the second client got %q", got)
	}
}
