package proxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// h2Peer is an HTTP/2-only upstream based on net/http.
type h2Peer struct {
	*httptest.Server
	name   string
	dialed atomic.Int32
}

func (p *h2Peer) String() string { return p.name }

func newH2Peer(t *testing.T, secure bool, serve http.HandlerFunc) *h2Peer {
	t.Helper()
	return startH2Peer(t, secure, nil, serve)
}

func newTLSH2Peer(t *testing.T, conf *tls.Config, serve http.HandlerFunc) *h2Peer {
	t.Helper()
	return startH2Peer(t, true, conf.Clone(), serve)
}

func startH2Peer(t *testing.T, secure bool, conf *tls.Config, serve http.HandlerFunc) *h2Peer {
	t.Helper()
	p := &h2Peer{Server: httptest.NewUnstartedServer(serve)}
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(!secure)
	protocols.SetHTTP2(secure)
	p.Config.Protocols = &protocols
	p.Config.ErrorLog = log.New(io.Discard, "", 0)
	p.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			p.dialed.Add(1)
		}
	}
	if secure {
		p.EnableHTTP2 = true
		p.TLS = conf
		p.StartTLS()
	} else {
		p.Start()
	}
	t.Cleanup(func() {
		p.CloseClientConnections()
		p.Close()
	})
	p.name = p.Listener.Addr().String()
	return p
}

// startH2Proxy starts a testProxy in front of p.
func startH2Proxy(t *testing.T, p *h2Peer, scheme, directives string) *testProxy {
	t.Helper()
	return start(t, "server { listen LISTEN; location / { proxy_pass "+scheme+"://"+p.String()+"; proxy_http_version 2; "+directives+" } }")
}

// TestHTTP2Requests checks what the peer and the client receive.
func TestHTTP2Requests(t *testing.T) {
	t.Parallel()
	echo := func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		w.Header().Set("X-Saw", fmt.Sprintf("%s %s %s %s len=%d te=%s up=%s conn=%s x=%s", r.Proto, r.Method, r.Host, r.RequestURI,
			r.ContentLength, r.Header.Get("TE"), r.Header.Get("Upgrade"), r.Header.Get("Connection"), r.Header.Get("X-A")))
		if err != nil {
			w.WriteHeader(500)
		}
		_, _ = w.Write(body)
	}
	for _, secure := range []bool{false, true} {
		p := newH2Peer(t, secure, echo)
		scheme := "http"
		if secure {
			scheme = "https"
		}
		f := startH2Proxy(t, p, scheme, "proxy_set_header X-A $arg_x; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;")
		for _, c := range []struct{ request, saw, body string }{
			{rawRequest("GET /a?x=1"), "GET %s /a?x=1 len=0 te= up= conn= x=1", ""},
			{rawRequest("GET /", "Upgrade: websocket", "TE: trailers"), "GET %s / len=0 te= up= conn= x=", ""},
			{rawRequest("POST /p", "Content-Length: 4") + "body", "POST %s /p len=4 te= up= conn= x=", "body"},
			{rawRequest("POST /p", "Transfer-Encoding: chunked") + "3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n", "POST %s /p len=5 te= up= conn= x=", "abcde"},
			{rawRequest("DELETE /d"), "DELETE %s /d len=0 te= up= conn= x=", ""},
			{rawRequest("OPTIONS /"), "OPTIONS %s / len=0 te= up= conn= x=", ""},
		} {
			response := f.roundTrip(c.request)
			want := "HTTP/2.0 " + fmt.Sprintf(c.saw, p)
			if _, body, _ := strings.Cut(response, "\r\n\r\n"); status(response) != "200 OK" || headerValues(response, "X-Saw") != want || body != c.body {
				t.Errorf("%s\ngot  %s\nwant %s\n%s", c.request, response, want, f.log)
			}
		}
		if n := p.dialed.Load(); n != 1 {
			t.Errorf("%d connections", n)
		}
	}
}

// A peer that does not negotiate HTTP/2 causes an error.
func TestHTTP2NeverFallsBack(t *testing.T) {
	t.Parallel()
	keys := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(keys.Close)
	old := newTLSPeer(t, &tls.Config{Certificates: keys.TLS.Certificates}, func(c *rawConn) { c.readMessage() })
	f := start(t, "server { listen LISTEN; location / { proxy_pass https://"+old.String()+"; proxy_http_version 2; } }")
	if response := f.get("/"); status(response) != "502 Bad Gateway" {
		t.Error(response)
	}
	f.log.await(t, "upstream did not negotiate HTTP/2 via ALPN while SSL handshaking to upstream")
	plain := newPeer(t, func(c *rawConn) {
		c.readHeader() // the preface, which is sent once the request has its stream
		_, _ = io.WriteString(c.Conn, ok)
		c.waitClosed()
	})
	f = startH2Proxy(t, &h2Peer{name: plain.String()}, "http", "")
	if response := f.get("/"); status(response) != "502 Bad Gateway" {
		t.Error(response)
	}
	f.log.await(t, "upstream sent invalid HTTP/2: frame larger than SETTINGS_MAX_FRAME_SIZE (FRAME_SIZE_ERROR) while reading response header from upstream")
}

// TestHTTP2Responses checks headers and bodies forwarded to an HTTP/1 client.
func TestHTTP2Responses(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("0123456789abcdef", 1<<16) // 1 MiB
	p := newH2Peer(t, false, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/empty":
		case "/none":
			w.WriteHeader(204)
		case "/length":
			w.Header().Set("Content-Length", "5")
			_, _ = io.WriteString(w, "hello")
		case "/stream":
			for _, s := range []string{"a", "b", "c"} {
				_, _ = io.WriteString(w, s)
				w.(http.Flusher).Flush()
			}
		case "/large":
			_, _ = io.WriteString(w, large)
		case "/missing":
			w.WriteHeader(404)
			_, _ = io.WriteString(w, "no such thing")
		case "/hints":
			w.Header().Set("Link", "</a.css>")
			w.WriteHeader(103)
			w.Header().Del("Link")
		case "/trailers":
			w.Header().Set("Trailer", "X-Sum")
			_, _ = io.WriteString(w, "sum")
			w.(http.Flusher).Flush()
			w.Header().Set("X-Sum", "6")
			w.Header().Set(http.TrailerPrefix+"Set-Cookie", "a=b") // not allowed as a trailer
		case "/abort":
			_, _ = io.WriteString(w, "half")
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		case "/location":
			w.Header().Set("Location", "http://"+r.Host+"/there")
			w.WriteHeader(302)
		}
	})
	f := startH2Proxy(t, p, "http", "proxy_pass_trailers on; early_hints 1;")
	for _, c := range []struct{ method, path, status, want string }{
		{"GET", "/empty", "200 OK", "Content-Length: 0\r\nConnection: close\r\n\r\n"},
		{"GET", "/none", "204 No Content", "\r\n\r\n"},
		{"GET", "/length", "200 OK", "\r\n\r\nhello"},
		{"HEAD", "/length", "200 OK", "\r\n\r\n"},
		{"GET", "/stream", "200 OK", "0\r\n\r\n"},
		{"GET", "/large", "200 OK", "0\r\n\r\n"},
		{"GET", "/missing", "404 Not Found", "no such thing"},
		{"GET", "/hints", "103 Early Hints", "\r\n\r\n"},
		{"GET", "/trailers", "200 OK", "0\r\nx-sum: 6\r\n\r\n"},
		{"GET", "/location", "302 Moved Temporarily", "\r\n\r\n"},
	} {
		response := f.roundTrip(rawRequest(c.method + " " + c.path))
		if status(response) != c.status || !strings.HasSuffix(response, c.want) {
			t.Errorf("%s %s: %s", c.method, c.path, clip(response))
		}
		if c.path == "/large" && strings.Count(response, "abcdef") < 1<<16-200 {
			t.Errorf("%d bytes", len(response))
		}
		if c.path == "/location" && headerValues(response, "Location") != "http://h:8080/there" {
			t.Errorf("Location is %s", headerValues(response, "Location"))
		}
		if c.path == "/hints" && !strings.Contains(response, "link: </a.css>\r\n\r\nHTTP/1.1 200 OK\r\n") {
			t.Errorf("hints: %s", response)
		}
	}
	if response := f.get("/abort"); !strings.HasSuffix(response, "half\r\n") {
		t.Errorf("truncated response: %q", response)
	}
	f.log.await(t, "upstream rejected request with error 2 (INTERNAL_ERROR) while reading upstream")
}
