package protocols

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

// startResponseKindsSite starts a site, with its upstream, that produces every kind of response.
func startResponseKindsSite(t *testing.T, directives string) *lbtest.Balancer {
	t.Helper()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		switch c.Target {
		case "/hidden":
			c.Respond(200, "", "X-Accel-Redirect: /inner/x")
		case "/chunks":
			c.Send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-End\r\n\r\n3\r\nabc\r\n3\r\ndef\r\n0\r\nX-End: yes\r\n\r\n")
		case "/hints":
			c.Send("HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n")
			c.Respond(200, "hinted")
		case "/bare":
			c.Send("HTTP/1.1 204 No Content\r\nContent-Type: text/html\r\n\r\n")
		case "/hop":
			c.Respond(200, "hop", "Connection: X-Hop, close", "X-Hop: 1", "Keep-Alive: 1", "X-Stays: a\tb")
		default:
			lbtest.EchoRequest(c)
		}
	})
	b := fixture.StartH2(t, directives+`root html;
		location /up/ { proxy_pass http://`+be.Addr()+`/; proxy_pass_trailers on; early_hints 1; }
		location /inner/ { internal; return 200 "inner"; }
		location /text { return 200 "text"; }
		location /none { return 204; }
		location /to { return 302 /there; }
		location /page { error_page 404 =410 /text; return 404; }
		location /slow { limit_rate 1m; }
		location /small { client_max_body_size 3; proxy_pass http://`+be.Addr()+`; }
		location /end { add_trailer X-Sum $body_bytes_sent; }
		location /vars { return 200 "$http2 $scheme $server_protocol $request_method $request_uri $host $http_host $http_x_a $connection_requests"; }`)
	b.Write("html/big", fixture.LongText())
	b.Write("html/end", "trailed")
	b.Write("html/slow", "slow")
	return b
}

// h2Requester sends requests to one server with one client.
type h2Requester struct {
	t      *testing.T
	client *http.Client
	origin string
	n      int // requests so far
}

// do sends a request and returns the response, whose status and body must start with want.
func (a *h2Requester) do(line, body, want string) *http.Response {
	a.t.Helper()
	a.n++
	method, path, _ := strings.Cut(line, " ")
	req, err := http.NewRequestWithContext(context.Background(), method, a.origin+path, strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	if body == "" {
		req.Body = nil
		req.ContentLength = 0
	}
	req.Header.Set("X-A", "b")
	res, err := a.client.Transport.RoundTrip(req)
	if err != nil {
		a.t.Fatalf("%s: %v", line, err)
	}
	got, err := io.ReadAll(res.Body)
	if err != nil {
		a.t.Errorf("%s: %v", line, err)
	}
	if summary := fmt.Sprintf("%d %s", res.StatusCode, got); !strings.HasPrefix(summary, want) {
		a.t.Errorf("%s: %.300q, want %.100q", line, summary, want)
	}
	return res
}

// requestAllKinds checks each response of startResponseKindsSite. protocolVars is "$http2 $scheme $server_protocol".
func (a *h2Requester) requestAllKinds(scheme, protocolVars string) {
	t := a.t
	a.do("GET /text", "", "200 text")
	a.do("GET /vars?q", "", "200 "+protocolVars+" GET /vars?q site.example Site.Example:80 b 2")
	a.do("HEAD /text", "", "200 ")
	a.do("GET /none", "", "204 ")
	a.do("GET /missing", "", "404 <html>")
	a.do("GET /page", "", "410 text")
	a.do("GET /slow", "", "200 slow")
	a.do("GET /big", "", "200 "+fixture.LongText())
	a.do("GET /up/a?b=c", "", "200 GET /a?b=c HTTP/1.1\n")
	a.do("POST /up/", "body of the post", "200 POST / HTTP/1.1\n")
	a.do("PUT /up/", fixture.LongText(), "200 PUT / HTTP/1.1\n")
	a.do("GET /up/hidden", "", "200 inner")
	if kind := a.do("GET /up/bare", "", "204 ").Header.Get("Content-Type"); kind != "" {
		t.Errorf("a response without content has the type %s", kind)
	}
	a.do("GET /up/hints", "", "200 hinted")
	a.do("POST /small", "four", "413 <html>")
	a.do("TRACE /text", "", "405 <html>")
	if to := a.do("GET /to", "", "302 <html>").Header.Get("Location"); !strings.HasPrefix(to, scheme+"://site.example") || !strings.HasSuffix(to, "/there") {
		t.Error(to)
	}
	if h := a.do("GET /up/hop", "", "200 hop").Header; h.Get("X-Hop") != "" || h.Get("Keep-Alive") != "" || h.Get("X-Stays") != "a\tb" {
		t.Error(h)
	}
	if trailer := a.do("GET /up/chunks", "", "200 abcdef").Trailer.Get("X-End"); trailer != "yes" {
		t.Error(trailer)
	}
	if trailer := a.do("GET /end", "", "200 trailed").Trailer.Get("X-Sum"); trailer != "7" {
		t.Error(trailer)
	}
}

// TestHTTP2Responses requests every kind of response over one connection, using net/http's client.
func TestHTTP2Responses(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ front, scheme, h2, alpn string }{{fixture.Addr, "http", "h2c", "-"}, {fixture.TLSAddr, "https", "h2", "h2"}} {
		t.Run(c.scheme, func(t *testing.T) {
			t.Parallel()
			b := startResponseKindsSite(t, "")
			a := &h2Requester{t: t, client: fixture.NewH2Client(t, b, c.front), origin: c.scheme + "://Site.Example:80"}
			a.requestAllKinds(c.scheme, c.h2+" "+c.scheme+" HTTP/2.0")
			lines := b.Access.AwaitLines(t, a.n)
			// A stream may be logged after the next one, because any goroutine of the connection can flush its response.
			want := "GET /text HTTP/2.0|200|" + c.h2 + "|HTTP/2.0|" + c.alpn + "|"
			if !slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, want) }) {
				t.Errorf("access log is %q, want a line %q", lines, want)
			}
		})
	}
}

// The limits are announced in SETTINGS and enforced.
func TestHTTP2Limits(t *testing.T) {
	t.Parallel()
	b := fixture.StartH2(t, `http2_max_concurrent_streams 2; http2_body_preread_size 70000; root html;
		large_client_header_buffers 2 1k; max_headers 20;
		location / { http2_chunk_size 1000; }
		location /wait { client_body_timeout 1h; proxy_pass http://127.0.0.1:1; }`)
	b.Write("html/big", fixture.LongText())
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.AutoWindowUpdate = true
	settings := f.ReadUntil(http2.FrameSettings, 0)[0].Payload
	s := http2.DefaultSettings()
	if err := s.Apply([]byte(settings)); err != nil || s.MaxStreams != 2 || s.InitialWindow != 70000 || !s.EnableConnectProtocol {
		t.Errorf("%+v %v", s, err)
	}
	f.SendHeaders(1, true, "GET /big")
	for _, got := range f.ReadUntil(http2.FrameData, 1)[1:] {
		if got.Type == http2.FrameData && got.Length > 1000 {
			t.Errorf("a frame of %d bytes", got.Length)
		}
	}
	f = fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, false, "POST /wait")
	f.SendHeaders(3, false, "POST /wait")
	f.SendHeaders(5, true, "GET /")
	if got := f.ReadResponse(5); got != "reset REFUSED_STREAM" {
		t.Errorf("one stream too many: %s", got)
	}
	f = fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, true, "GET /", "x: "+strings.Repeat("y", 1100))
	if got := f.ReadResponse(1); !strings.Contains(got, "400 <html>") || !strings.Contains(got, "Request Header Or Cookie Too Large") {
		t.Errorf("one large header: %s", got)
	}
}

// A connection shuts down with two GOAWAY frames when it reaches its request limit, on drain, and when its listener is
// removed. In the last case it takes no more requests, and the client may retry elsewhere.
func TestHTTP2GoAway(t *testing.T) {
	t.Parallel()
	const plain = `keepalive_requests 2; location / { return 200 "ok"; }`
	for _, c := range []struct {
		name string
		act  func(b *lbtest.Balancer, f *fixture.Framer)
		want string
	}{
		{
			"requests",
			func(b *lbtest.Balancer, f *fixture.Framer) { f.SendHeaders(3, true, "GET /") },
			"goaway 2147483647, ping, headers 3, data 3, headers 5, data 5, goaway 5",
		},
		{"drain", func(b *lbtest.Balancer, f *fixture.Framer) { go b.MustDrain() }, "goaway 2147483647, ping, headers 5, data 5, goaway 5"},
		{"reload", func(b *lbtest.Balancer, f *fixture.Framer) {
			fixture.Reload(t, b, strings.Replace(fixture.H2Site(plain), "listen 127.0.0.1:8080", "listen 127.0.0.1:8081", 1))
		}, "goaway 2147483647, ping, reset 5, goaway 5"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartH2(t, plain)
			f := fixture.NewFramer(t, b.Dial(fixture.Addr))
			f.SendHeaders(1, true, "GET /")
			if got := f.ReadResponse(1); got != "200 ok" {
				t.Fatal(got)
			}
			c.act(b, f)
			var list []string
			for got, ok := f.Next(); ok; got, ok = f.Next() {
				switch got.Type {
				case http2.FrameGoAway:
					list = append(list, fmt.Sprint("goaway ", binary.BigEndian.Uint32([]byte(got.Payload))))
				case http2.FramePing:
					list = append(list, "ping")
					f.SendHeaders(5, true, "GET /") // in flight when the client receives GOAWAY
					f.Send(string(http2.AppendPing(nil, [8]byte([]byte(got.Payload)), true)))
				case http2.FrameHeaders:
					list = append(list, fmt.Sprint("headers ", got.Stream))
				case http2.FrameData:
					list = append(list, fmt.Sprint("data ", got.Stream))
				case http2.FrameRSTStream:
					list = append(list, fmt.Sprint("reset ", got.Stream))
				}
			}
			if c.name == "requests" || c.name == "drain" { // the second GOAWAY need not wait for responses
				slices.Sort(list)
				want := strings.Split(c.want, ", ")
				slices.Sort(want)
				c.want = strings.Join(want, ", ")
			}
			if got := strings.Join(list, ", "); got != c.want {
				t.Errorf("%s\nwant %s", got, c.want)
			}
		})
	}
}

// TestHTTP2WebSocket checks that an extended CONNECT becomes an Upgrade for an HTTP/1 upstream, and that data flows
// both ways.
func TestHTTP2WebSocket(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Header("Upgrade") != "websocket" || !strings.EqualFold(c.Header("Connection"), "upgrade") ||
			c.Method != "GET" || len(c.Header("Sec-WebSocket-Key")) != 24 {
			c.Respond(200, "no upgrade: "+c.RawHeader)
			return
		}
		c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
			"Sec-WebSocket-Accept: x\r\nSec-WebSocket-Protocol: chat\r\n\r\n")
		buf := make([]byte, 5)
		if _, err := io.ReadFull(c.Conn, buf); err != nil {
			t.Error(err)
		}
		c.Send(strings.ToUpper(string(buf)))
		c.Hang()
		c.Close()
	})
	b := fixture.StartH2(t, `location / { proxy_pass http://`+be.Addr()+`; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection; }
		location /plain { proxy_pass http://`+be.Addr()+`; }`)
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, false, "CONNECT /chat", ":protocol: websocket", "sec-websocket-version: 13")
	got := last(f.ReadUntil(http2.FrameHeaders, 1))
	if all := strings.Join(got.Fields, "\n"); got.Has(http2.FlagEndStream) || got.Fields[0] != ":status: 200" ||
		!strings.Contains(all, "sec-websocket-protocol: chat") || strings.Contains(all, "accept") || strings.Contains(all, "upgrade") {
		t.Fatalf("%+v", got)
	}
	f.SendData(1, false, "hello")
	if got := last(f.ReadUntil(http2.FrameData, 1)); got.Payload != "HELLO" {
		t.Errorf("%+v", got)
	}
	f.SendData(1, true, "")
	if got := last(f.ReadUntil(http2.FrameData, 1)); !got.Has(http2.FlagEndStream) {
		t.Errorf("%+v", got)
	}
	f.SendHeaders(3, false, "CONNECT /plain", ":protocol: websocket")
	if got := f.ReadResponse(3); !strings.HasPrefix(got, "502 ") {
		t.Errorf("an upstream that did not switch: %s", got)
	}
}

// Resetting a stream cancels its upstream request and no other.
func TestHTTP2Reset(t *testing.T) {
	t.Parallel()
	ended := make(chan struct{}, 1)
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Target == "/wait" {
			c.Hang()
			ended <- struct{}{}
			return
		}
		c.Respond(200, "ok")
	})
	b := fixture.StartH2(t, `location / { proxy_pass http://`+be.Addr()+`; }`)
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, true, "GET /wait")
	f.SendHeaders(3, true, "GET /other")
	if got := f.ReadResponse(3); got != "200 ok" {
		t.Error(got)
	}
	be.AwaitCalls(t, 2) // streams start concurrently, so the second may overtake the first
	f.Send(string(http2.AppendRSTStream(nil, 1, http2.Cancel)))
	fixture.AwaitClosed(t, "the upstream's end", ended)
	f.SendHeaders(5, true, "GET /other")
	if got := f.ReadResponse(5); got != "200 ok" {
		t.Error(got)
	}
	lines := b.Access.AwaitLines(t, 3) // streams end concurrently, so the second may be logged last
	if !slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, "GET /wait HTTP/2.0|499|") }) {
		t.Error(lines)
	}
}

// "OPTIONS *" is rejected, as over HTTP/1, without affecting other streams.
func TestHTTP2OptionsAsterisk(t *testing.T) {
	t.Parallel()
	b := fixture.StartH2(t, `location / { return 200 "ok"; }`)
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, true, "OPTIONS *")
	if got := f.ReadResponse(1); !strings.HasPrefix(got, "400 ") {
		t.Error(got)
	}
	f.SendHeaders(3, true, "OPTIONS /")
	if got := f.ReadResponse(3); got != "200 ok" {
		t.Error(got)
	}
	b.Errors.Await(t, `client sent invalid :path header: "*"`)
}

// A client that sends Expect gets 100 Continue once its body is needed.
func TestHTTP2Continue(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := fixture.StartH2(t, `location / { return 200 "ok"; } location /up { proxy_pass http://`+be.Addr()+`; }`)
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, false, "POST /up", "expect: 100-continue", "content-length: 4")
	if got := last(f.ReadUntil(http2.FrameHeaders, 1)); !slices.Contains(got.Fields, ":status: 100") || got.Has(http2.FlagEndStream) {
		t.Errorf("%+v", got)
	}
	f.SendData(1, true, "body")
	if got := f.ReadResponse(1); !strings.HasPrefix(got, "200 POST /up ") || !strings.HasSuffix(got, "\nbody") || strings.Contains(got, "expect") {
		t.Error(got)
	}
	f.SendHeaders(3, false, "POST /", "expect: 100-continue", "content-length: 4")
	if got := last(f.ReadUntil(http2.FrameHeaders, 3)); !slices.Contains(got.Fields, ":status: 200") { // the body is not needed
		t.Errorf("%+v", got)
	}
}

// HTTP/1.1 still works on the same ports, and HTTP/2 is not used where it is off.
func TestHTTP2Negotiation(t *testing.T) {
	t.Parallel()
	b := fixture.StartH2(t, `http2_recv_buffer_size 100; location / { return 200 "$server_protocol"; }`[len("http2_recv_buffer_size 100; "):])
	if r := b.Get(fixture.Addr, "/"); r.Body != "HTTP/1.1" {
		t.Error(r)
	}
	c := b.Dial(fixture.Addr)
	c.Send("P")
	c.Send("OST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\nUpgrade: h2c\r\nConnection: upgrade, http2-settings\r\nHTTP2-Settings: AAA\r\n\r\n")
	if r := c.ReadResponse(); r.Body != "HTTP/1.1" {
		t.Error(r)
	}
	for conf, want := range map[string]string{
		"http2 on":                      "h2",
		"http2 off":                     "http/1.1",
		"listen 127.0.0.1:8443 http2":   "h2",
		"http2 on; http2_chunk_size 1k": "h2",
	} {
		text := strings.Replace(fixture.H2Site(`location / { return 200 "$server_protocol"; }`), "http2 on", "http2_recv_buffer_size 64", 1)
		text = strings.Replace(text, "listen 127.0.0.1:8080;", "listen 127.0.0.1:8080; "+strings.TrimPrefix(conf, "listen 127.0.0.1:8443 http2")+";", 1)
		if strings.HasPrefix(conf, "listen") {
			text = strings.Replace(strings.Replace(text, "; ;", ";", 1), "8443 ssl", "8443 ssl http2", 1)
		}
		fixture.Reload(t, b, text)
		c, err := b.Dial(fixture.TLSAddr).TLS(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2", "http/1.1"}})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Conn.(*tls.Conn).ConnectionState().NegotiatedProtocol; got != want {
			t.Errorf("%s: %q", conf, got)
		}
		if want != "h2" {
			continue
		}
		f := fixture.NewFramer(t, c)
		f.SendHeaders(1, true, "GET /")
		if got := f.ReadResponse(1); got != "200 HTTP/2.0" {
			t.Errorf("%s: %s", conf, got)
		}
	}
}

func last(list []fixture.Frame) fixture.Frame { return list[len(list)-1] }

// Under proxy_limit_rate, a response to an HTTP/2 client is read in small chunks instead of the usual large ones.
func TestHTTP2ProxyLimitRate(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const size = 100_000
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, strings.Repeat("x", size)) })
	b := fixture.StartH2(t, `location / { proxy_pass http://`+be.Addr()+`; proxy_limit_rate 200k; }`)
	begun := time.Now()
	(&h2Requester{t: t, client: fixture.NewH2Client(t, b, "127.0.0.1:8080"), origin: "http://a"}).do("GET /", "", "200 "+strings.Repeat("x", size))
	// This is the time for all but the last 16 KB.
	if took := time.Since(begun); took < 400*time.Millisecond {
		t.Errorf("%d bytes in %v", size, took)
	}
}

// A response does not wait for its post_action.
func TestHTTP2ResponseBeforePostAction(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	be := lbtest.StartBackend(t, (*lbtest.Call).Hang)
	b := fixture.StartH2(t, `location / { return 200 "text"; } location /told { post_action /after; return 200 "text"; }
		location /after { proxy_pass http://`+be.Addr()+`; }`)
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	took := func(path string) time.Duration {
		began := time.Now()
		r, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Get("http://" + b.Addr("127.0.0.1:8080") + path)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		return time.Since(began)
	}
	for range 10 { // one of them escapes interference from other tests; the connection's reader would flush after a second
		took("/")
		if took("/told") < 700*time.Millisecond {
			return
		}
	}
	t.Error("the response was delayed in every attempt")
}
