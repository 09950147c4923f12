package proxy

import (
	"strings"
	"testing"
)

// A body that was streamed to one upstream is not announced to another one after error_page or X-Accel-Redirect.
func TestStreamedBodyAfterInternalRedirect(t *testing.T) {
	t.Parallel()
	const whole = "Content-Length: 5\r\n\r\nhello"
	for _, c := range []struct {
		name, response, sent string
		want                 string // the end of the second request
	}{
		{"error page", "HTTP/1.1 502 Bad\r\nContent-Length: 0\r\n\r\n", "Content-Length: 5\r\n\r\nhe", "\r\nContent-Length: 0\r\n\r\n"},
		{"error page, chunked", "HTTP/1.1 502 Bad\r\nContent-Length: 0\r\n\r\n",
			"Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n", "\r\nContent-Length: 0\r\n\r\n"},
		{"X-Accel-Redirect", "HTTP/1.1 200 OK\r\nX-Accel-Redirect: /b\r\nContent-Length: 0\r\n\r\n",
			"Content-Length: 5\r\n\r\nhe", "\r\nContent-Length: 0\r\n\r\n"},
		{"whole, error page", "HTTP/1.1 502 Bad\r\nContent-Length: 0\r\n\r\n", whole, "\r\nContent-Length: 5\r\n\r\nhello"},
		{"whole, X-Accel-Redirect", "HTTP/1.1 200 OK\r\nX-Accel-Redirect: /b\r\nContent-Length: 0\r\n\r\n", whole, "\r\nContent-Length: 5\r\n\r\nhello"},
	} {
		for _, buffering := range []string{"", "proxy_request_buffering off;"} {
			t.Run(c.name+" "+buffering, func(t *testing.T) {
				t.Parallel()
				first := newPeer(t, func(cl *rawConn) {
					cl.readHeader()
					cl.send(c.response)
					cl.waitClosed()
				})
				second := peerWithResponses(t, ok)
				f := start(t, "server { listen LISTEN; error_page 502 = /b; "+
					"location / { proxy_request_buffering off; proxy_intercept_errors on; proxy_pass http://"+
					first.String()+"; } location /b { "+buffering+" proxy_pass http://"+second.String()+"; } }")
				cl := f.dial()
				cl.send("POST / HTTP/1.1\r\nHost: h\r\n" + c.sent)
				if header, body := cl.readMessage(); status(header) != "200 OK" || body != "ok" {
					t.Errorf("%q %q\n%s", header, body, f.log)
				}
				if got := second.nextRequest(t); !strings.HasSuffix(got, c.want) {
					t.Errorf("the second upstream got %q", got)
				}
			})
		}
	}
}

// $request_body is available to a location however the body arrived.
func TestRequestBodyVariable(t *testing.T) {
	t.Parallel()
	p := peerWithResponses(t, ok)
	f := start(t, "server { listen LISTEN; proxy_request_buffering off; location /body { proxy_set_body <$request_body>; proxy_pass http://"+p.String()+
		"; } location /field { proxy_pass_request_body off; proxy_set_header X-Body $request_body; proxy_pass http://"+p.String()+"; } }")
	large := strings.Repeat("x", 100<<10) // more than client_body_buffer_size
	cl := f.dial()
	cl.send("POST /body HTTP/1.1\r\nHost: h\r\nContent-Length: " + itoa(len(large)) + "\r\n\r\n" + large)
	_, _ = cl.readMessage()
	if !strings.HasSuffix(p.nextRequest(t), "\r\n\r\n<>") {
		t.Error("a partial body was forwarded as complete")
	}
	for path, want := range map[string]string{"/body": "\r\n\r\n<hello>", "/field": "\r\nX-Body: hello\r\n"} {
		for _, parts := range [][2]string{
			{"Content-Length: 5\r\n\r\nhello", ""},
			{"Content-Length: 5\r\n\r\nhe", "llo"},
			{"Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n", "3\r\nllo\r\n0\r\n\r\n"},
		} {
			cl := f.dial()
			cl.send("POST " + path + " HTTP/1.1\r\nHost: h\r\n" + parts[0])
			cl.send(parts[1])
			if header, _ := cl.readMessage(); status(header) != "200 OK" {
				t.Errorf("%q\n%s", header, f.log)
			}
			if got := p.nextRequest(t); !strings.Contains(got, want) {
				t.Errorf("%s, %q: the upstream got %q", path, parts, got)
			}
		}
	}
}
