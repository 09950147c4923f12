package protocols

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

const firstEvent = "data: 1\n\n"

func chunked(text string) string { return fmt.Sprintf("%x\r\n%s\r\n", len(text), text) }

// streamSite is a wsSite with the upstreams app and other for one backend, which also starts event streams.
type streamSite struct {
	*wsSite
	addr string
}

func startStreamSite(t *testing.T, firstChunk string) *streamSite {
	s := &wsSite{t: t, servers: make(chan net.Conn, 1)}
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		contentType := "Text/Event-Stream; charset=utf-8"
		if strings.Contains(c.RawHeader, " /download ") {
			contentType = "text/plain"
		}
		if c.Header("Upgrade") != "" {
			c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n" + firstChunk)
		} else {
			c.Send("HTTP/1.1 200 OK\r\nContent-Type: " + contentType + "\r\nTransfer-Encoding: chunked\r\n\r\n" + chunked(firstChunk))
		}
		s.servers <- c.Conn
		<-t.Context().Done()
	})
	s.Balancer = fixture.StartH3(t, `proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
		location / { proxy_pass http://app; }
		location /other { proxy_pass http://other; }
		location /cache { proxy_pass http://app; proxy_cache c; }
		location /stored { proxy_pass http://app; proxy_cache c; proxy_cache_valid 1h; } }
		proxy_cache_path cache keys_zone=c:1m;
		upstream app { server `+be.Addr()+`; keepalive 2; }
		upstream other { server `+be.Addr()+`;`)
	return &streamSite{wsSite: s, addr: be.Addr()}
}

func (s *streamSite) closeStreams() {
	s.CloseServerStreams(s.t.Context(), []string{"app"}, []string{s.addr}, 0)
}

func (s *streamSite) requestHTTP1(method, path string) *wsClient {
	request, _ := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.Addr(fixture.Addr)+path, nil)
	client := &http.Client{Timeout: lbtest.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = response.Body.Close() })
	buf := make([]byte, 1024)
	return &wsClient{t: s.t, receive: func() (string, error) {
		n, err := io.ReadAtLeast(response.Body, buf, 1)
		return string(buf[:n]), err
	}}
}

func (s *streamSite) getHTTP2() *wsClient {
	f := fixture.NewFramer(s.t, s.Dial(fixture.Addr))
	f.SendHeaders(1, true, "GET /ws")
	hasEnded := false
	return &wsClient{t: s.t, receive: func() (string, error) {
		if hasEnded {
			return "", io.EOF
		}
		got := last(f.ReadUntil(http2.FrameData, 1))
		hasEnded = got.Has(http2.FlagEndStream)
		return got.Payload, nil
	}}
}

func (s *streamSite) getHTTP3() *wsClient {
	stream := s.DialHTTP3(fixture.TLSAddr).Start(lbtest.HTTP3Request("GET /ws"))
	if frameType, _, err := stream.ReadFrame(); frameType != 1 || err != nil {
		s.t.Fatal(frameType, err)
	}
	return &wsClient{t: s.t, receive: func() (string, error) {
		_, payload, err := stream.ReadFrame()
		return payload, err
	}}
}

func TestCloseEventStreamBetweenEvents(t *testing.T) {
	t.Parallel()
	for protocol, open := range map[string]func(*streamSite) *wsClient{
		"HTTP1": func(s *streamSite) *wsClient { return s.requestHTTP1("GET", "/ws") },
		"HTTP2": (*streamSite).getHTTP2,
		"HTTP3": (*streamSite).getHTTP3,
	} {
		for name, c := range map[string]struct{ sent, rest string }{"idle": {firstEvent, ""}, "in an event": {firstEvent + "data: 2\n", "id: 2\n\n"}} {
			t.Run(protocol+" "+name, func(t *testing.T) {
				t.Parallel()
				s := startStreamSite(t, c.sent)
				client := open(s)
				client.expect(c.sent)
				server := s.accept()
				s.closeStreams()
				if c.rest != "" {
					server.Send(chunked(c.rest + "data: 3\n\n"))
				}
				client.expect(c.rest)
				client.expectEOF()
				server.AwaitClose()
				s.expectNormalEnd()
			})
		}
	}
}

func TestCloseServerStreamsLeavesOtherRequestsAlone(t *testing.T) {
	t.Parallel()
	s := startStreamSite(t, firstEvent)
	for _, line := range []string{"GET /download", "POST /events", "GET /other", "GET /events"} {
		method, path, _ := strings.Cut(line, " ")
		client := s.requestHTTP1(method, path)
		client.expect(firstEvent)
		server := s.accept()
		if line != "GET /events" {
			s.closeStreams()
		}
		s.CloseServerStreams(t.Context(), []string{"app"}, []string{"127.0.0.1:1"}, 0)
		s.closeWebSockets(t.Context(), 0)
		server.Send(chunked("data: 2\n\n"))
		client.expect("data: 2\n\n")
	}
}

func TestClosedEventStreamIsNotCached(t *testing.T) {
	t.Parallel()
	s := startStreamSite(t, firstEvent)
	for _, path := range []string{"/cache", "/stored", "/stored"} {
		client := s.requestHTTP1("GET", path)
		client.expect(firstEvent)
		server := s.accept()
		s.closeStreams()
		if _, err := client.receive(); (err == io.EOF) != (path == "/cache") {
			t.Errorf("%s has ended with %v", path, err)
		}
		server.AwaitClose()
	}
}

func TestCloseEventStreamThatStallsInEvent(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	s := startStreamSite(t, "retry: 100\n")
	client := s.requestHTTP1("GET", "/ws")
	client.expect("retry: 100\n")
	lbtest.Await(t, func() bool {
		s.closeStreams()
		return s.Access.String() != ""
	}, s.Errors.String)
	client.expectEOF()
}

func TestCloseWebSocketsOfServer(t *testing.T) {
	t.Parallel()
	for _, open := range []func(*wsSite) *wsClient{(*wsSite).openHTTP1, (*wsSite).openHTTP2} {
		s := startStreamSite(t, wsText)
		client := open(s.wsSite)
		client.expect(wsText)
		server := s.accept()
		s.CloseServerStreams(t.Context(), []string{"other"}, []string{s.addr}, time.Hour)
		server.Send(wsText)
		client.expect(wsText)
		s.closeStreams()
		s.finishCutOff(client, server)
	}
}
