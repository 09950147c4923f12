package lb_test

import (
	"crypto/tls"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

// frames summarizes the frames received until the connection closes.
func (f *framer) frames() string {
	f.t.Helper()
	var list []string
	for got, ok := f.next(); ok; got, ok = f.next() {
		switch got.Type {
		case http2.FrameGoAway:
			list = append(list, "goaway "+http2.ErrorCode(got.payload[7]).String())
		case http2.FrameRSTStream:
			list = append(list, "reset "+http2.ErrorCode(got.payload[3]).String())
		case http2.FrameHeaders:
			list = append(list, got.fields[0])
		}
	}
	return strings.Join(list, ", ")
}

// Connections that are idle, never send a request or stall mid-frame time out like HTTP/1 connections.
func TestHTTP2Timeouts(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := startH2(t, `keepalive_timeout 100ms; client_header_timeout 2s; client_body_timeout 100ms;
		location / { return 200 "ok"; } location /up { proxy_pass http://`+be.Addr()+`; }`)
	for _, c := range []struct {
		name    string
		act     func(f *framer)
		want    string
		wantLog string
	}{
		{"idle", func(f *framer) { f.sendHeaders(1, true, "GET /") }, ":status: 200, goaway NO_ERROR", ""},
		{"no request sent", func(*framer) {}, "goaway NO_ERROR", "client timed out (110: Connection timed out) while waiting for request"},
		{
			"in the middle of a frame",
			func(f *framer) { f.Send("\x00\x00\x09\x01\x04\x00\x00") },
			"goaway NO_ERROR",
			"client timed out (110: Connection timed out) while processing HTTP/2 connection",
		},
		{"a body that stops", func(f *framer) {
			f.batch(func() {
				f.sendHeaders(1, false, "POST /up", "content-length: 10")
				f.sendData(1, false, "abc")
			})
		}, "reset INTERNAL_ERROR, goaway NO_ERROR", "client timed out (110: Connection timed out), client"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFramer(t, b.Dial(frontAddr))
			c.act(f)
			if got := f.frames(); got != c.want {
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
	b := startH2(t, `client_header_timeout 2s; location / { proxy_pass http://`+be.Addr()+`; }`)
	f := newFramer(t, b.Dial(frontAddr))
	f.sendHeaders(1, false, "POST /")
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
	f.sendData(1, true, "")
	if got := f.readResponse(1); !strings.HasPrefix(got, "200 POST / HTTP/1.1") || !strings.HasSuffix(got, "\n"+body) {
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
	b := startH2(t, site("one"))
	f := newFramer(t, b.Dial(frontAddr))
	f.sendHeaders(1, true, "GET /up")
	await(t, "the request at the backend", arrived)
	retired := reload(t, b, h2Site(site("two")))
	f.sendHeaders(3, true, "GET /")
	if got := f.readResponse(3); got != "200 two" {
		t.Errorf("a stream after the reload: %s", got)
	}
	if !pending(retired) {
		t.Error("the old configuration ended before its last request")
	}
	close(answer)
	head := last(f.readUntil(http2.FrameHeaders, 1))
	if all := strings.Join(head.fields, "\n"); !strings.Contains(all, "x-site: one") {
		t.Errorf("a stream from before the reload: %s", all)
	}
	await(t, "the old configuration's end", retired)
}

// A client that never reads is closed by send_timeout, however large its windows, and does not delay shutdown.
func TestStalledClient(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ front, protocol string }{{frontAddr, "http/1.1"}, {frontAddr, "h2"}, {tlsAddr, "http/1.1"}, {tlsAddr, "h2"}} {
		t.Run(c.front+" "+c.protocol, func(t *testing.T) {
			t.Parallel()
			b := startH2(t, "send_timeout 300ms; client_header_timeout 1h; keepalive_timeout 1h; root html;")
			b.Write("html/big", strings.Repeat("x", 20<<20))
			client := b.Dial(c.front)
			if c.front == tlsAddr {
				var err error
				client, err = client.TLS(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{c.protocol}})
				if err != nil {
					t.Fatal(err)
				}
			}
			if c.protocol == "h2" {
				f := newFramer(t, client, http2.Setting{ID: http2.SettingInitialWindowSize, Value: 1 << 30})
				f.Send(string(http2.AppendWindowUpdate(nil, 0, 1<<30)))
				f.sendHeaders(1, true, "GET /big")
			} else {
				client.Send("GET /big HTTP/1.1\r\nHost: a\r\n\r\n")
			}
			b.Access.AwaitLines(t, 1)
			b.MustDrain()
		})
	}
}

// A connection with a request in flight is not shed when descriptors run out, and nothing is logged. After its last
// response it is.
func TestHTTP2ShedsOnlyIdleConns(t *testing.T) {
	t.Parallel()
	answer := make(chan struct{})
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		<-answer
		c.Respond(200, "slow", "Connection: close")
	})
	b := startH2(t, `location / { proxy_pass http://`+be.Addr()+`; }`)
	f := newFramer(t, b.Dial(frontAddr))
	f.sendHeaders(1, true, "GET /")
	be.AwaitCalls(t, 1)
	if b.ShedIdleConns() || strings.Contains(b.Errors.String(), "reusing connections") {
		t.Errorf("it counts as idle:\n%s", b.Errors)
	}
	close(answer)
	if got := f.readResponse(1); got != "200 slow" {
		t.Fatal(got)
	}
	lbtest.Await(t, b.ShedIdleConns, func() string { return "it does not count as idle" })
	// The connection's periodic check may undo one selection, so keep shedding, as a listener without descriptors does.
	var shedding sync.WaitGroup
	t.Cleanup(shedding.Wait)
	shedding.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); t.Context().Err() == nil; <-tick {
			b.ShedIdleConns()
		}
	})
	if got := f.frames(); got != "goaway NO_ERROR" {
		t.Error(got)
	}
	lbtest.Await(t, func() bool { return !b.ShedIdleConns() }, func() string { return "it does not end" })
}
