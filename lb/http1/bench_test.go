package http1

import (
	"testing"

	"github.com/weir-lb/weir/lb/request"
)

// smallRequest is typical of load generators, and browserRequest of browsers.
const (
	smallRequest   = "GET /index.html HTTP/1.1\r\nHost: 127.0.0.1:8080\r\n\r\n"
	browserRequest = "GET /assets/application-3f2a.js?v=17 HTTP/1.1\r\n" +
		"Host: www.example.com\r\n" +
		"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0\r\n" +
		"Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8\r\n" +
		"Accept-Language: en-US,en;q=0.5\r\n" +
		"Accept-Encoding: gzip, deflate, br, zstd\r\n" +
		"Referer: https://www.example.com/products/overview\r\n" +
		"Connection: keep-alive\r\n" +
		"Cookie: session=4f1c2e7a9b3d4e5f8a6b7c8d9e0f1a2b; theme=dark; seen=1\r\n" +
		"Upgrade-Insecure-Requests: 1\r\n" +
		"Sec-Fetch-Dest: document\r\n" +
		"Sec-Fetch-Mode: navigate\r\n" +
		"Sec-Fetch-Site: same-origin\r\n\r\n"
	nodeResponse = "HTTP/1.1 200 OK\r\n" +
		"X-Powered-By: Express\r\n" +
		"Content-Type: text/html; charset=utf-8\r\n" +
		"Content-Length: 1024\r\n" +
		"ETag: W/\"400-abcdefghijklmnopqrstuvwxyz0\"\r\n" +
		"Date: Thu, 01 Jan 1970 00:00:00 GMT\r\n" +
		"Connection: keep-alive\r\n" +
		"Keep-Alive: timeout=5\r\n\r\n"
)

// codecWorkloads returns the per-message operations to measure, by name.
func codecWorkloads(tb testing.TB) map[string]func() {
	lim := nginxLimits()
	var r request.Request
	var h request.Header
	var line StatusLine
	var d BodyDecoder
	var out []byte
	fail := func(what string) { tb.Fatal(what) }
	parse := func(in string) func() {
		buf := []byte(in)
		return func() {
			if n, err := ParseRequest(&r, buf, lim); n != len(buf) || err != nil {
				fail(in)
			}
		}
	}
	response := []byte(nodeResponse)
	readResponse := func() {
		n, err := ParseResponse(&h, &line, response, lim)
		_, length, keep, framingErr := ResponseFraming(request.MethodGet, &line, &h)
		if n != len(response) || err != nil || length != 1024 || !keep || framingErr != nil {
			fail(nodeResponse)
		}
	}
	chunks := AppendLastChunk(AppendChunk(AppendChunk(nil, make([]byte, 1000)), make([]byte, 50)), nil)
	options := ResponseHeaderOptions{Server: []byte("weir"), Date: []byte("Thu, 01 Jan 1970 00:00:00 GMT"), KeepAlive: true}
	path := []byte("/assets/application-3f2a.js")
	host := []byte("www.example.com")
	return map[string]func(){
		"request/small":   parse(smallRequest),
		"request/browser": parse(browserRequest),
		"reply":           readResponse,
		"head": func() {
			readResponse()
			SkipHopByHop(&h)
			h.SkipForwarding(request.HeaderDate)
			r.Response = request.Response{Status: line.Status, ReasonPhrase: h.Bytes(line.Reason), Length: 1024, Header: &h}
			out = AppendResponseHeader(out[:0], &r, &options)
			if len(out) < 200 {
				fail(string(out))
			}
		},
		"chunked": func() {
			d.Reset(request.FramingChunked, -1, &r.Body.Trailers, lim)
			for src := chunks; len(src) > 0; {
				_, used, err := d.Next(src)
				if err != nil {
					fail(err.Error())
				}
				src = src[used:]
			}
			if !d.Done() {
				fail("body without end")
			}
		},
		"target": func() {
			_, plain, err := DecodePath(nil, path, true)
			_, _, ok := NormalizeHost(nil, host)
			if !plain || err != nil || !ok {
				fail("target")
			}
		},
	}
}

func BenchmarkCodec(b *testing.B) {
	for name, f := range codecWorkloads(b) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				f()
			}
		})
	}
}

// Well-formed messages do not allocate once the buffers have grown. The test is not parallel because it counts
// allocations process-wide.
func TestNoAllocations(t *testing.T) {
	for name, f := range codecWorkloads(t) {
		f()
		if n := testing.AllocsPerRun(100, f); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}
