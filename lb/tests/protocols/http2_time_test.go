package protocols

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

// Connections that are idle, never send a request or stall mid-frame time out like HTTP/1 connections.
func TestHTTP2Timeouts(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := fixture.StartH2(t, `keepalive_timeout 100ms; client_header_timeout 2s; client_body_timeout 100ms;
		location / { return 200 "ok"; } location /up { proxy_pass http://`+be.Addr()+`; }`)
	for _, c := range []struct {
		name    string
		act     func(f *fixture.Framer)
		want    string
		wantLog string
	}{
		{"idle", func(f *fixture.Framer) { f.SendHeaders(1, true, "GET /") }, ":status: 200, goaway NO_ERROR", ""},
		{"no request sent", func(*fixture.Framer) {}, "goaway NO_ERROR", "client timed out (110: Connection timed out) while waiting for request"},
		{
			"in the middle of a frame",
			func(f *fixture.Framer) { f.Send("\x00\x00\x09\x01\x04\x00\x00") },
			"goaway NO_ERROR",
			"client timed out (110: Connection timed out) while processing HTTP/2 connection",
		},
		{"a body that stops", func(f *fixture.Framer) {
			f.Batch(func() {
				f.SendHeaders(1, false, "POST /up", "content-length: 10")
				f.SendData(1, false, "abc")
			})
		}, "reset INTERNAL_ERROR, goaway NO_ERROR", "client timed out (110: Connection timed out), client"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := fixture.NewFramer(t, b.Dial(fixture.Addr))
			c.act(f)
			if got := f.Frames(); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			b.Errors.Await(t, c.wantLog)
		})
	}
}

// An upload that outlasts client_header_timeout, in chunks that are never whole frames, is not mistaken for incomplete
// headers.
func TestHTTP2LongUpload(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := fixture.StartH2(t, `client_header_timeout 2s; location / { proxy_pass http://`+be.Addr()+`; }`)
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, false, "POST /")
	wire := ""
	body := ""
	for i := range 80 {
		chunk := strings.Repeat("x", 50+i%40)
		body += chunk
		wire += string(http2.AppendFrameHeader(nil, http2.FrameHeader{Length: len(chunk), Stream: 1})) + chunk
	}
	tick := time.NewTicker(30 * time.Millisecond)
	defer tick.Stop()
	for at := 0; at < len(wire); at += 70 {
		<-tick.C
		f.Send(wire[at:min(len(wire), at+70)])
	}
	f.SendData(1, true, "")
	if got := f.ReadResponse(1); !strings.HasPrefix(got, "200 POST / HTTP/1.1") || !strings.HasSuffix(got, "\n"+body) {
		t.Errorf("%.200s", got)
	}
}

// Each stream uses the configuration that is active when it starts.
func TestHTTP2Reload(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{})
	answer := make(chan struct{})
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		close(arrived)
		<-answer
		c.Respond(200, "slow")
	})
	site := func(word string) string {
		return `location / { add_header X-Site ` + word + ` always; return 200 "` + word +
			`"; } location /up { add_header X-Site ` + word + `; proxy_pass http://` + be.Addr() + `; }`
	}
	b := fixture.StartH2(t, site("one"))
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, true, "GET /up")
	fixture.AwaitClosed(t, "the request at the backend", arrived)
	retired := fixture.Reload(t, b, fixture.H2Site(site("two")))
	f.SendHeaders(3, true, "GET /")
	if got := f.ReadResponse(3); got != "200 two" {
		t.Errorf("a stream after the reload: %s", got)
	}
	if !fixture.Pending(retired) {
		t.Error("the old configuration ended before its last request")
	}
	close(answer)
	head := last(f.ReadUntil(http2.FrameHeaders, 1))
	if all := strings.Join(head.Fields, "\n"); !strings.Contains(all, "x-site: one") {
		t.Errorf("a stream from before the reload: %s", all)
	}
	fixture.AwaitClosed(t, "the old configuration's end", retired)
}

// A client that never reads is closed by send_timeout, however large its windows, and does not delay shutdown.
func TestStalledClient(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ front, protocol string }{
		{fixture.Addr, "http/1.1"}, {fixture.Addr, "h2"}, {fixture.TLSAddr, "http/1.1"}, {fixture.TLSAddr, "h2"},
	} {
		t.Run(c.front+" "+c.protocol, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartH2(t, "send_timeout 300ms; client_header_timeout 1h; keepalive_timeout 1h; root html;")
			b.Write("html/big", strings.Repeat("x", 20<<20))
			client := b.Dial(c.front)
			if c.front == fixture.TLSAddr {
				var err error
				client, err = client.TLS(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{c.protocol}})
				if err != nil {
					t.Fatal(err)
				}
			}
			if c.protocol == "h2" {
				f := fixture.NewFramer(t, client, http2.Setting{ID: http2.SettingInitialWindowSize, Value: 1 << 30})
				f.Send(string(http2.AppendWindowUpdate(nil, 0, 1<<30)))
				f.SendHeaders(1, true, "GET /big")
			} else {
				client.Send("GET /big HTTP/1.1\r\nHost: a\r\n\r\n")
			}
			b.Access.AwaitLines(t, 1)
			b.MustDrain()
		})
	}
}
