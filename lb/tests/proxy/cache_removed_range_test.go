package proxy

import (
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	quichttp3 "github.com/quic-go/quic-go/http3"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// The cache removes the client's Range from the upstream request, so it must serve the range itself.

// serveVideo sends a long body without Accept-Ranges. The query decides on its length and lifetime.
func serveVideo(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", r.URL.Query().Get("control"))
	if r.URL.Query().Get("length") == "true" {
		w.Header().Set("Content-Length", strconv.Itoa(len(fixture.LongText())))
	}
	_, _ = io.WriteString(w, fixture.LongText())
}

// describeRanges returns the status of a response, and the Content-Range and body of each part.
func describeRanges(t *testing.T, response *http.Response) string {
	t.Helper()
	defer response.Body.Close()
	text := strconv.Itoa(response.StatusCode)
	add := func(contentRange string, body io.Reader) {
		data, err := io.ReadAll(body)
		if err != nil {
			t.Error(err)
		}
		text += fmt.Sprintf(", %s: %.20s", contentRange, data)
	}
	kind, params, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
	if kind != "multipart/byteranges" {
		add(response.Header.Get("Content-Range"), response.Body)
		return text
	}
	parts := multipart.NewReader(response.Body, params["boundary"])
	for {
		part, err := parts.NextPart()
		if err == io.EOF {
			return text
		}
		if err != nil {
			t.Fatal(err)
		}
		add(part.Header.Get("Content-Range"), part)
	}
}

// checkRangesOfMisses requests ranges of new URLs that serveVideo answers.
func checkRangesOfMisses(t *testing.T, transport http.RoundTripper, origin string) {
	t.Helper()
	client := &http.Client{Transport: transport, Timeout: lbtest.Timeout}
	for i, c := range []struct{ ranges, want string }{
		{"0-1", "206, bytes 0-1/640000: 01"},
		{"-3", "206, bytes 639997-639999/640000: def"},
		{"320001-320002,2-3,639999-", "206, bytes 2-3/640000: 23, bytes 320001-320002/640000: 12, bytes 639999-639999/640000: f"},
		{"640000-", "416, bytes */640000: <html>"},
	} {
		for _, query := range []string{"length=true", "length=false", "length=true&control=max-age=60", "length=false&control=max-age=60"} {
			r, err := http.NewRequest(http.MethodGet, fmt.Sprintf("%s/%d?%s", origin, i, query), nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Range", "bytes="+c.ranges)
			response, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			if got := describeRanges(t, response); !strings.HasPrefix(got, c.want) || (response.StatusCode == 206 && got != c.want) {
				t.Errorf("%s with %s: got %q, want %q", c.ranges, query, got, c.want)
			}
		}
	}
}

func TestRangeOfMissOverEachProtocol(t *testing.T) {
	t.Parallel()
	for client, backend := range map[string]string{"http1": "1.1", "http2": "2", "http3": "1.1"} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			addr := fixture.H2CBackend(t, serveVideo)
			if backend != "2" {
				server := httptest.NewServer(http.HandlerFunc(serveVideo))
				t.Cleanup(server.Close)
				addr = server.Listener.Addr().String()
			}
			b := lbtest.New(t)
			fixture.WriteKeyPair(t, b, "open", fixture.ECKey(t))
			site := fixture.H2Site(`listen 127.0.0.1:8443 quic; proxy_temp_path temp;
				location / { proxy_pass http://` + addr + `; proxy_http_version ` + backend + `; proxy_cache c; proxy_cache_lock on; }`)
			fixture.Reload(t, b, strings.Replace(site, "server {", "proxy_cache_path cache keys_zone=c:1m; server {", 1))
			switch client {
			case "http1":
				checkRangesOfMisses(t, newTransport(t), "http://"+b.Addr(fixture.Addr))
			case "http2":
				checkRangesOfMisses(t, fixture.NewH2Client(t, b, fixture.Addr).Transport, "http://"+b.Addr(fixture.Addr))
			default:
				checkRangesOfMisses(t, new(quichttp3.Transport).NewClientConn(b.DialHTTP3(fixture.TLSAddr).Conn), "https://h")
			}
		})
	}
}

func newTransport(t *testing.T) *http.Transport {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

func TestRangeOfMissFromCGI(t *testing.T) {
	fixture.ForEachCGI(t, func(t fixture.CGITest) {
		backend := t.Backend(func(c *lbtest.Call) {
			header := "Status: 200 OK\r\n"
			if strings.Contains(c.Param("REQUEST_URI"), "length=true") {
				header += "Content-Length: 640000\r\n"
			}
			if strings.Contains(c.Param("REQUEST_URI"), "max-age") {
				header += "Cache-Control: max-age=60\r\n"
			}
			c.Exit(header + "\r\n" + fixture.LongText())
		})
		b := t.Start("CGI_cache_path cache keys_zone=c:1m; CGI_temp_path temp;",
			"location / { CGI_pass "+backend.Addr()+"; CGI_cache c; CGI_cache_key $request_uri; }")
		checkRangesOfMisses(t.T, newTransport(t.T), "http://"+b.Addr(fixture.Addr))
	})
}

// The client's conditions concern the resource that it asked for, not an error page or the response that names a file.
func TestConditionsSkipErrorPagesAndAccelRedirects(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if strings.Contains(c.RawHeader, " /download ") {
			c.Respond(200, "", "X-Accel-Redirect: /file.txt", "Accept-Ranges: bytes")
			return
		}
		c.Respond(200, "not found", "Accept-Ranges: bytes")
	})
	b := lbtest.Start(t, strings.Replace(rangeCacheConf(backend.Addr(), "cache", ""), "location / {",
		"location /file.txt { root .; } location /missing { error_page 404 /page; return 404; } location / {", 1))
	b.Write("file.txt", "0123456789")
	for request, want := range map[string]string{
		"GET /download HTTP/1.1\nHost: h\nRange: bytes=2-3": "206 23",
		"GET /missing HTTP/1.1\nHost: h\nRange: bytes=2-3":  "404 not found",
		"GET /missing HTTP/1.1\nHost: h\nIf-Match: \"a\"":   "404 not found",
	} {
		fixture.CheckResponse(t, b.Dial(fixture.Addr).Do(request), want)
	}
}
