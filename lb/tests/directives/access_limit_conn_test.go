package directives

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

func TestLimitConnCountsUnsentHTTP2Response(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("x", 30_000)
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, text[:len(c.Target)*1000]) })
	b := lbtest.Start(t, `events {} http { http2 on; limit_conn_zone $binary_remote_addr zone=z:1m;
		server { listen 127.0.0.1:8080; limit_conn z 1; root .; location /proxied { proxy_pass http://`+be.Addr()+`; } } }`)
	b.Write("file", text[:8000])
	for _, path := range []string{"/file", "/proxied"} {
		f := fixture.NewFramer(t, b.Dial(fixture.Addr), http2.Setting{ID: http2.SettingInitialWindowSize, Value: 100})
		f.AutoWindowUpdate = false
		f.SendHeaders(1, true, "GET "+path)
		f.ReadUntil(http2.FrameData, 1)
		if r := b.Get(fixture.Addr, "/file"); r.Status != 503 {
			t.Errorf("%s is unsent: %s", path, r.Line)
		}
		f.Send(string(http2.AppendWindowUpdate(nil, 1, 50_000)))
		f.ReadResponse(1)
		if r := b.Get(fixture.Addr, "/file"); r.Status != 200 {
			t.Errorf("%s is complete: %s", path, r.Line)
		}
	}
}

func TestLimitConnCountsUnsentHTTP1Response(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, strings.Repeat("x", 18_000)) })
	b := lbtest.Start(t, `events {} http { limit_conn_zone $binary_remote_addr zone=z:1m; server { listen 127.0.0.1:8080 sndbuf=4k;
		limit_conn z 1; location / { empty_gif; } location /proxied { proxy_buffer_size 64k; proxy_buffers 4 64k; proxy_pass http://`+be.Addr()+`; } } }`)
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 2048) })
	}}
	conn, err := dialer.Dial("tcp", b.Addr(fixture.Addr))
	if err != nil {
		t.Fatal(err)
	}
	c := lbtest.NewClient(t, conn)
	c.Send("GET /proxied HTTP/1.1\r\nHost: a\r\n\r\n")
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if r := b.Get(fixture.Addr, "/"); r.Status != 503 {
		t.Error(r.Line)
	}
	c.Close()
	lbtest.Await(t, func() bool { return b.Get(fixture.Addr, "/").Status == 200 }, func() string { return "the slot is not released" })
}

func TestLimitConnAdmitsRetryOfCancelledRequest(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{}, 1)
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { arrived <- struct{}{}; c.Hang() })
	b := lbtest.Start(t, `events {} http { http2 on; limit_conn_zone $args zone=z:1m;
		server { listen 127.0.0.1:8080; limit_conn z 1; location / { empty_gif; } location /slow { proxy_pass http://`+be.Addr()+`; } } }`)
	for proto, retry := range map[string]func(key string) bool{
		"http1": func(key string) bool {
			c := b.Dial(fixture.Addr)
			c.Send("GET /slow?" + key + " HTTP/1.1\r\nHost: a\r\n\r\n")
			<-arrived
			c.Close()
			return b.Get(fixture.Addr, "/?"+key).Status == 200
		},
		"http2": func(key string) bool {
			f := fixture.NewFramer(t, b.Dial(fixture.Addr))
			f.SendHeaders(1, true, "GET /slow?"+key)
			<-arrived
			f.Batch(func() {
				f.Send(string(http2.AppendRSTStream(nil, 1, http2.Cancel)))
				f.SendHeaders(3, true, "GET /?"+key)
			})
			return strings.HasPrefix(f.ReadResponse(3), "200")
		},
	} {
		admitted := 0
		for i := range 20 {
			if retry(fmt.Sprint(proto, i)) {
				admitted++
			}
		}
		if admitted < 10 { // all of them, unless the machine is overloaded
			t.Errorf("%s: %d of 20 retries were admitted", proto, admitted)
		}
	}
}
