package http2

import (
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

func yield() { runtime.Gosched() }

// TestClientRequests checks the frames that requests produce.
func TestClientRequests(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		o    ClientRequest
		want string
	}{
		{"get", ClientRequest{Header: []byte("GET /a?b=c HTTP/1.1\r\nHost: h:1\r\nAccept: */*\r\n\r\n"), BodyComplete: true},
			"headers 1 end :method=GET :scheme=http :path=/a?b=c :authority=h:1 accept=*/*"},
		{"secure", ClientRequest{Header: []byte("GET / HTTP/1.1\r\nHost: h\r\n\r\n"), IsHTTPS: true, BodyComplete: true},
			"headers 1 end :method=GET :scheme=https :path=/ :authority=h"},
		{"host comes first regardless of its position",
			ClientRequest{Header: []byte("HEAD / HTTP/1.1\r\nX: y\r\nHoSt:  h \r\nA: b\r\n\r\n"), BodyComplete: true},
			"headers 1 end :method=HEAD :scheme=http :path=/ :authority=h x=y a=b"},
		{"no host", ClientRequest{Header: []byte("OPTIONS * HTTP/1.1\r\n\r\n"), BodyComplete: true},
			"headers 1 end :method=OPTIONS :scheme=http :path=*"},
		{"what only HTTP/1 knows", ClientRequest{Header: []byte("GET / HTTP/1.1\r\nHost: h\r\nConnection: x\r\nKeep-Alive: 1\r\nProxy-Connection: a\r\n" +
			"Transfer-Encoding: chunked\r\nUpgrade: websocket\r\nHTTP2-Settings: AA\r\nTE: gzip\r\n\r\n"), BodyComplete: true},
			"headers 1 end :method=GET :scheme=http :path=/ :authority=h"},
		{"trailers", ClientRequest{Header: []byte("GET / HTTP/1.1\r\nTE: gzip, Trailers\r\n\r\n"), BodyComplete: true},
			"headers 1 end :method=GET :scheme=http :path=/ te=trailers"},
		{"body", ClientRequest{Header: []byte("POST / HTTP/1.1\r\nContent-Length: 4\r\n\r\n"), Body: []byte("body"), BodyComplete: true},
			"headers 1 :method=POST :scheme=http :path=/ content-length=4\ndata 1 end body"},
		{"begin of a body", ClientRequest{Header: []byte("PUT / HTTP/1.1\r\n\r\n"), Body: []byte("bo")},
			"headers 1 :method=PUT :scheme=http :path=/\ndata 1 bo"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFakeServer(t, "")
			f.open(&c.o)
			if got := f.waitForWrites(); got != c.want {
				t.Errorf("sent\n%s\nwant\n%s", got, c.want)
			}
		})
	}
}

func TestClientPreface(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "-")
	f.open(&ClientRequest{})
	want := "preface\nsettings\nwindow 0 2147418112\nheaders 1 end :method=GET :scheme=http :path=/ :authority=h"
	if got := f.waitForWrites(); got != want {
		t.Errorf("sent\n%s", got)
	}
	if err := f.send("settings", "ping"); err != nil {
		t.Error(err)
	}
	if got := f.waitForWrites(); got != "ack\npong" {
		t.Errorf("answered %q", got)
	}
}

// A header that exceeds the frame size is split into several frames.
func TestClientSplitsLargeHeader(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	long := strings.Repeat("v", 40000)
	f.open(&ClientRequest{Header: []byte("GET / HTTP/1.1\r\nX: " + long + "\r\n\r\n"), BodyComplete: true})
	got := f.waitForWrites()
	lines := strings.Split(got, "\n")
	if len(lines) != 3 || !strings.HasPrefix(lines[0], "headers 1 end ") || !strings.HasSuffix(lines[2], "x="+long) {
		t.Errorf("%d frames: %.60s … %.60s", len(lines), got, lines[len(lines)-1])
	}
}

// TestClientResponses checks how the peer's frames affect the first stream.
func TestClientResponses(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, frames, want, sent string }{
		{"headers only", "headers 1 end :status=204", "204 [-1] .", ""},
		{"body", "headers 1 :status=200 a=b; data 1 he; data 1 end llo", "200 a=b [-1] hello.", ""},
		{"announced", "headers 1 :status=200 content-length=5; data 1 he", "200 content-length=5 [5] he…", ""},
		{"unknown length", "headers 1 :status=200; data 1 he", "200 [-1] he…", ""},
		{"empty end", "headers 1 :status=200; data 1 a; data 1 end", "200 [-1] a.", ""},
		{"trailers", "headers 1 :status=200; data 1 a; headers 1 end grpc-status=0 x=", "200 [-1] a. grpc-status=0 x=", ""},
		{"trailers only", "headers 1 end :status=200 grpc-status=5", "200 grpc-status=5 [0] .", ""},
		{"interim", "headers 1 :status=100; headers 1 end :status=200", "200 [0] .", ""},
		{"hints", "headers 1 :status=103 link=a; headers 1 :status=103 link=b; headers 1 end :status=200", "103 link=a link=b | 200 [0] .", ""},
		{"continuation", "part 1 end :status=200; continuation 1 a=b", "200 a=b [0] .", ""},
		{"unknown frame", "raw 000001 ff 00 00000001 00; headers 1 end :status=200", "200 [0] .", ""},
		{"priority", "raw 000005 02 00 00000001 0000000000; headers 1 end :status=200", "200 [0] .", ""},
		{"padding", "headers 1 :status=200; raw 000004 00 09 00000001 02 61 0000", "200 [-1] a.", ""},
		{"not modified with a length", "headers 1 end :status=304 content-length=9", "304 content-length=9 [9] .", ""},
		{"space around a value", "headers 1 end :status=200 a=␠b␠ content-length=0␠", "200 a=b content-length=0 [0] .", ""},
		{"rest of the request not wanted", "headers 1 end :status=200; rst 1 NO_ERROR", "200 [0] .", ""},

		{"reset", "rst 1 INTERNAL_ERROR", "upstream rejected request with error 2 (INTERNAL_ERROR)", ""},
		{"reset in the body", "headers 1 :status=200; data 1 abc; rst 1 CANCEL", "200 [-1] abc! upstream rejected request with error 8 (CANCEL)", ""},
		{"no status", "headers 1 end a=b", "upstream sent a regular header before :status", "rst 1 PROTOCOL_ERROR"},
		{"nothing", "headers 1 end", "upstream sent no :status header", "rst 1 PROTOCOL_ERROR"},
		{"double status", "headers 1 end :status=200 :status=200", "upstream sent duplicate :status header", "rst 1 PROTOCOL_ERROR"},
		{"late status", "headers 1 end a=b :status=200", "upstream sent a regular header before :status", "rst 1 PROTOCOL_ERROR"},
		{"bad status", "headers 1 end :status=20", "upstream sent invalid :status header", "rst 1 PROTOCOL_ERROR"},
		{"bad status digits", "headers 1 end :status=2x0", "upstream sent invalid :status header", "rst 1 PROTOCOL_ERROR"},
		{"switching protocols", "headers 1 :status=101", "upstream sent invalid :status header", "rst 1 PROTOCOL_ERROR"},
		{"other pseudo-header", "headers 1 end :status=200 :path=/", "upstream sent unknown pseudo-header", "rst 1 PROTOCOL_ERROR"},
		{"upper case", "headers 1 end :status=200 A=b", "upstream sent invalid header name", "rst 1 PROTOCOL_ERROR"},
		{"space in a name", "headers 1 end :status=200 a\u2420b=c", "upstream sent invalid header name", "rst 1 PROTOCOL_ERROR"},
		{"line end in a value", "headers 1 end :status=200 a=b␍c", "upstream sent invalid header value", "rst 1 PROTOCOL_ERROR"},
		{"NUL in a value", "headers 1 end :status=200 a=b\x00", "upstream sent invalid header value", "rst 1 PROTOCOL_ERROR"},
		{"connection", "headers 1 end :status=200 connection=close", "upstream sent a connection-specific header", "rst 1 PROTOCOL_ERROR"},
		{"transfer-encoding", "headers 1 end :status=200 transfer-encoding=chunked", "upstream sent a connection-specific header", "rst 1 PROTOCOL_ERROR"},
		{"bad length", "headers 1 end :status=200 content-length=+1", "upstream sent invalid \"Content-Length\" header", "rst 1 PROTOCOL_ERROR"},
		{"double length", "headers 1 end :status=200 content-length=0 content-length=0",
			"upstream sent invalid \"Content-Length\" header", "rst 1 PROTOCOL_ERROR"},
		{"interim that ends", "headers 1 end :status=103", "upstream ended the response without a final status", "rst 1 PROTOCOL_ERROR"},
		{"data first", "data 1 a", "upstream sent invalid HTTP/2: DATA frame before the response headers (PROTOCOL_ERROR)", "rst 1 PROTOCOL_ERROR"},
		{"data after the end", "headers 1 end :status=200; data 1 a", "200 [0] .", "rst 1 STREAM_CLOSED"},
		{
			"too much data",
			"headers 1 :status=200 content-length=1; data 1 ab",
			"200 content-length=1 [1] ! upstream sent invalid HTTP/2: " +
				"response body exceeds Content-Length or is not allowed for this response (PROTOCOL_ERROR)",
			"rst 1 PROTOCOL_ERROR",
		},
		{
			"too little data",
			"headers 1 :status=200 content-length=3; data 1 end ab",
			"200 content-length=3 [3] ab! upstream sent invalid HTTP/2: less data than specified in \"Content-Length\" header (PROTOCOL_ERROR)",
			"rst 1 PROTOCOL_ERROR",
		},
		{"announced, nothing sent", "headers 1 end :status=200 content-length=3",
			"upstream sent less or more data than specified in \"Content-Length\" header", "rst 1 PROTOCOL_ERROR"},
		{
			"data without a body",
			"headers 1 :status=304; data 1 a",
			"304 [-1] ! upstream sent invalid HTTP/2: response body exceeds Content-Length or is not allowed for this response (PROTOCOL_ERROR)",
			"rst 1 PROTOCOL_ERROR",
		},
		{"trailers that do not end", "headers 1 :status=200; data 1 a; headers 1 b=c",
			"200 [-1] a! upstream sent trailers without END_STREAM", "rst 1 PROTOCOL_ERROR"},
		{"status in trailers", "headers 1 :status=200; headers 1 end :status=200",
			"200 [-1] ! upstream sent a pseudo-header in trailers", "rst 1 PROTOCOL_ERROR"},
		{"window of the stream", "headers 1 :status=200; window 1 2147483647",
			"200 [-1] ! upstream sent invalid HTTP/2: flow control window overflow (FLOW_CONTROL_ERROR)", "rst 1 FLOW_CONTROL_ERROR"},
		{"empty window update", "headers 1 :status=200; window 1 0",
			"200 [-1] ! upstream sent invalid HTTP/2: WINDOW_UPDATE frame with an increment of 0 (PROTOCOL_ERROR)", "rst 1 PROTOCOL_ERROR"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFakeServer(t, "")
			s := f.get()
			if err := f.send(strings.Split(c.frames, "; ")...); err != nil {
				t.Fatalf("the connection ended: %v", err)
			}
			if got := formatResponse(s); got != c.want {
				t.Errorf("response\n%s\nwant\n%s", got, c.want)
			}
			if got := f.waitForWrites(); got != c.sent {
				t.Errorf("sent %q, want %q", got, c.sent)
			}
			// The next stream is unaffected in every case.
			f.open(&ClientRequest{})
			if err := f.send("headers 3 end :status=204"); err != nil {
				t.Errorf("the connection ended: %v", err)
			}
		})
	}
}

// TestClientConnectionErrors checks the errors that end the connection and all its streams.
func TestClientConnectionErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, frames, want string }{
		{"frame too large", "raw 004001 00 00 00000001", "frame larger than SETTINGS_MAX_FRAME_SIZE (FRAME_SIZE_ERROR)"},
		{"push", "push 1", "PUSH_PROMISE frame although server push is disabled (PROTOCOL_ERROR)"},
		{"idle stream", "headers 5 end :status=200", "frame on a stream that was never opened (PROTOCOL_ERROR)"},
		{"even stream", "headers 2 end :status=200", "frame on a stream that was never opened (PROTOCOL_ERROR)"},
		{"data on the connection", "raw 000001 00 00 00000000 61", "frame on a stream that was never opened (PROTOCOL_ERROR)"},
		{"settings on a stream", "raw 000000 04 00 00000001", "connection-level frame with a nonzero stream ID (PROTOCOL_ERROR)"},
		{"half a setting", "raw 000001 04 00 00000000 00", "SETTINGS frame with an incomplete setting (FRAME_SIZE_ERROR)"},
		{"acknowledgement with a payload", "raw 000001 04 01 00000000 00", "SETTINGS acknowledgement with a payload (FRAME_SIZE_ERROR)"},
		{"initial window", "settings window=2147483648", "SETTINGS_INITIAL_WINDOW_SIZE too large (FLOW_CONTROL_ERROR)"},
		{"window", "window 0 2147483647; window 0 2147483647", "flow control window overflow (FLOW_CONTROL_ERROR)"},
		{"empty window update", "window 0 0", "WINDOW_UPDATE frame with an increment of 0 (PROTOCOL_ERROR)"},
		{"short ping", "raw 000001 06 00 00000000 00", "PING frame of invalid length (FRAME_SIZE_ERROR)"},
		{"short goaway", "raw 000001 07 00 00000000 00", "GOAWAY frame of invalid length (FRAME_SIZE_ERROR)"},
		{"short reset", "raw 000001 03 00 00000001 00", "RST_STREAM frame of invalid length (FRAME_SIZE_ERROR)"},
		{"header block", "raw 000001 01 04 00000001 ff", "invalid header block: "},
		{"header index", "raw 000001 01 04 00000001 c0", "invalid header block: "},
		{"lonely continuation", "continuation 1 a=b", "CONTINUATION frame without a header block (PROTOCOL_ERROR)"},
		{"interrupted block", "part 1 :status=200; data 1 a", "header block interrupted by another frame (PROTOCOL_ERROR)"},
		{"block of two streams", "part 1 :status=200; continuation 3 a=b", "header block interrupted by another frame (PROTOCOL_ERROR)"},
		{"padding", "headers 1 :status=200; raw 000002 00 08 00000001 05 61", "DATA frame with invalid padding (PROTOCOL_ERROR)"},
		{"continuations", "part 1 :status=200; " + strings.Repeat("raw 000000 09 00 00000001; ", 70) + "continuation 1 a=b",
			"header block too large (ENHANCE_YOUR_CALM)"},
		{"pings", strings.Repeat("ping; ", 1001) + "ping", "too many frames that carry no response data (ENHANCE_YOUR_CALM)"},
		{"empty data", "headers 1 :status=200; " + strings.Repeat("raw 000000 00 00 00000001; ", 1001) + "ping",
			"too many frames that carry no response data (ENHANCE_YOUR_CALM)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFakeServer(t, "")
			s := f.get()
			err := f.send(strings.Split(c.frames, "; ")...)
			broken, ok := errors.AsType[*ConnError](err)
			if !ok || !strings.HasPrefix(err.Error(), c.want) {
				t.Fatalf("got %v, want %s", err, c.want)
			}
			if got, want := f.received(), "goaway 0 "+broken.Code.String(); !strings.HasSuffix(got, want) {
				t.Errorf("sent %q, want %q", got, want)
			}
			f.c.CloseWithError(err)
			if got := formatResponse(s); !strings.HasSuffix(got, "upstream sent invalid HTTP/2: "+err.Error()) {
				t.Errorf("response %q", got)
			}
			if f.c.ReserveStream(wire.Now(), &ClientLimits{}) {
				t.Error("ReserveStream succeeded, want it to fail")
			}
		})
	}
}

func TestClientFirstFrame(t *testing.T) {
	t.Parallel()
	for _, frames := range []string{"ping", "ack", "headers 1 end :status=200"} {
		f := newFakeServer(t, "-")
		f.open(&ClientRequest{})
		if err := f.send(frames); err == nil || err.Error() != "first frame is not SETTINGS (PROTOCOL_ERROR)" {
			t.Errorf("%s: %v", frames, err)
		}
	}
}

func TestClientOversizedResponseHeader(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	s := f.get()
	frames := []string{"part 1 :status=200"}
	for range 5 {
		frames = append(frames, "part 1 a="+strings.Repeat("a", 15000))
	}
	var wire []byte
	for i, text := range frames {
		b := f.frame(text)
		if i > 0 {
			b[3] = byte(FrameContinuation)
		}
		if i == len(frames)-1 {
			b[4] = FlagEndHeaders
		}
		wire = append(wire, b...)
	}
	if err := f.c.Receive(wire); err != nil {
		t.Fatal(err)
	}
	if got := formatResponse(s); got != "upstream sent too big header" {
		t.Errorf("response %q", got)
	}
	// The HPACK state stays in sync.
	next := f.get()
	if err := f.send("headers 3 end :status=200 a=b"); err != nil || formatResponse(next) != "200 a=b [0] ." {
		t.Errorf("next: %v, %s", err, formatResponse(next))
	}
}

// TestClientGoAway checks which requests can be retried after GOAWAY.
func TestClientGoAway(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	a := f.get()
	b := f.get()
	if err := f.send("goaway 1 NO_ERROR"); err != nil {
		t.Fatal(err)
	}
	_, err := b.ResponseHeader(&request.Header{}, nil)
	if failure, ok := errors.AsType[*StreamFailure](err); !ok || !failure.UnprocessedByPeer {
		t.Errorf("the second: %v", err)
	}
	if f.c.ReserveStream(wire.Now(), &ClientLimits{}) {
		t.Error("ReserveStream succeeded, want it to fail")
	}
	if err := f.send("headers 1 end :status=200"); err != nil || formatResponse(a) != "200 [0] ." {
		t.Errorf("the first: %v, %s", err, formatResponse(a))
	}
	b.Close()
	if f.m.isDown() {
		t.Error("the connection was closed during an exchange")
	}
	f.waitForWrites()
	a.Close()
	if sent := f.waitForWrites(); sent != "goaway 0 NO_ERROR" || !f.m.isDown() {
		t.Errorf("closed with the last exchange: %v, sent %q", f.m.isDown(), sent)
	}
}

// After a connection failure it is unknown whether the peer processed the request.
func TestClientCloseWithError(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	s := f.get()
	f.c.CloseWithError(io.EOF)
	_, err := s.ResponseHeader(&request.Header{}, nil)
	failure, ok := errors.AsType[*StreamFailure](err)
	if !ok || failure.UnprocessedByPeer || failure.Malformed || !errors.Is(err, io.EOF) {
		t.Errorf("%+v", err)
	}
	s.Close()
}

func TestClientRefused(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	s := f.get()
	if err := f.send("rst 1 REFUSED_STREAM"); err != nil {
		t.Fatal(err)
	}
	_, err := s.ResponseHeader(&request.Header{}, nil)
	if failure, ok := errors.AsType[*StreamFailure](err); !ok || !failure.UnprocessedByPeer {
		t.Errorf("%+v", err)
	}
}

func TestClientCloseResetsStream(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, frames, want string }{
		{"nothing came", "", "rst 1 CANCEL"},
		{"in the body", "headers 1 :status=200; data 1 abc", "rst 1 CANCEL"},
		{"all done", "headers 1 :status=200; data 1 end abc", ""},
		{"reset before", "rst 1 CANCEL", ""},
	} {
		f := newFakeServer(t, "")
		s := f.get()
		if c.frames != "" {
			if err := f.send(strings.Split(c.frames, "; ")...); err != nil {
				t.Fatal(err)
			}
		}
		s.Close()
		if got := f.waitForWrites(); got != c.want {
			t.Errorf("%s: sent %q, want %q", c.name, got, c.want)
		}
		// Late frames for the stream are harmless.
		if err := f.send("data 1 end x", "window 1 5", "rst 1 CANCEL"); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestClientReserve checks when another stream may start.
func TestClientReserve(t *testing.T) {
	t.Parallel()
	count := func(f *fakeServer, limits *ClientLimits) (n int) {
		for n < 1000 && f.c.ReserveStream(wire.Now(), limits) {
			n++
		}
		return n
	}
	for _, c := range []struct {
		settings string
		limits   ClientLimits
		want     int
	}{
		{"", ClientLimits{}, maxClientStreams},
		{"-", ClientLimits{}, initialMaxStreams},
		{"streams=3", ClientLimits{}, 3},
		{"streams=1000", ClientLimits{}, maxClientStreams},
		{"", ClientLimits{MaxRequests: 7}, 7},
		{"", ClientLimits{MaxLifetime: 1}, 0},
	} {
		f := newFakeServer(t, c.settings)
		if got := count(f, &c.limits); got != c.want {
			t.Errorf("%q %+v: %d exchanges, want %d", c.settings, c.limits, got, c.want)
		}
		used := c.limits != ClientLimits{}
		for range c.want {
			f.c.unreserve()
		}
		if used != f.m.isDown() {
			t.Errorf("%q %+v: closed %v", c.settings, c.limits, f.m.isDown())
		}
	}
}

// Request bodies obey flow control.
func TestClientSendsWithinWindows(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "window=10")
	s := f.open(&ClientRequest{Header: []byte("POST / HTTP/1.1\r\n\r\n"), Body: []byte("0123456")})
	if got := f.waitForWrites(); !strings.HasSuffix(got, "\ndata 1 0123456") {
		t.Fatalf("sent %q", got)
	}
	done := make(chan error)
	go func() { done <- s.Write([]byte("789abcdef"), true) }()
	expect := func(want string) {
		t.Helper()
		var got string
		for i := 0; !strings.HasSuffix(got, want) && i < 1e7; i++ {
			if line := f.received(); line != "" {
				got += "\n" + line
			}
			yield()
		}
		if !strings.HasSuffix(got, want) {
			t.Errorf("sent %q, want %q", got, want)
		}
	}
	expect("data 1 789")
	if err := f.send("window 1 2"); err != nil {
		t.Error(err)
	}
	expect("data 1 ab")
	if err := f.send("settings window=13"); err != nil {
		t.Error(err)
	}
	expect("data 1 cde")
	if err := f.send("window 1 5"); err != nil {
		t.Error(err)
	}
	expect("data 1 end f")
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// The connection window limits all bodies together.
func TestClientConnectionWindow(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "window=1000000")
	body := make([]byte, 100000)
	s, taken := f.post(body)
	if got := f.waitForWrites(); taken != 65535 || strings.Count(got, "data") != 4 {
		t.Fatalf("took %d: %s", taken, got)
	}
	done := make(chan error)
	go func() { done <- s.Write(body[taken:], true) }()
	if err := f.send("window 0 100000"); err != nil {
		t.Error(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if got := f.waitForWrites(); !strings.Contains(got, "data 1 end ×") {
		t.Errorf("sent %q", got)
	}
}

func (f *fakeServer) post(body []byte) (*ClientStream, int) {
	f.t.Helper()
	if !f.c.ReserveStream(wire.Now(), &ClientLimits{}) {
		f.t.Fatal("ReserveStream failed")
	}
	s, taken, err := f.c.Open(&ClientRequest{Header: []byte("POST / HTTP/1.1\r\n\r\n"), Body: body, BodyComplete: true})
	if err != nil {
		f.t.Fatal(err)
	}
	return s, taken
}

// The peer gets window updates as the body is consumed, and is blocked while it is not.
func TestClientSendsWindowUpdates(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	s := f.get()
	if err := f.send("headers 1 :status=200"); err != nil {
		t.Fatal(err)
	}
	for range clientStreamWindow / 16384 {
		if err := f.send("data 1 ×16384"); err != nil {
			t.Fatal(err)
		}
	}
	if got := f.waitForWrites(); got != "" {
		t.Errorf("sent %q although nothing was consumed", got)
	}
	for range 2 { // a chunk counts as consumed when the next is requested
		if _, _, err := s.Next(); err != nil {
			t.Fatal(err)
		}
	}
	if got := f.waitForWrites(); got != "window 1 262144" {
		t.Errorf("sent %q, want a window update", got)
	}
	for range clientStreamWindow / 16384 {
		if err := f.send("data 1 ×16384"); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.send("data 1 x"); err != nil {
		t.Fatal(err)
	}
	if got := f.waitForWrites(); got != "rst 1 FLOW_CONTROL_ERROR" {
		t.Errorf("window exceeded: sent %q, want FLOW_CONTROL_ERROR", got)
	}
}

// A peer that has responded may decline the rest of the request.
func TestClientRequestAborted(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "window=1")
	s, _ := f.post([]byte("abc"))
	done := make(chan error)
	go func() { done <- s.Write([]byte("bc"), true) }()
	if err := f.send("headers 1 end :status=413", "rst 1 NO_ERROR"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, ErrRequestAborted) {
		t.Errorf("Write: %v", err)
	}
	if got := formatResponse(s); got != "413 [0] ." {
		t.Errorf("response %q", got)
	}
}

func TestClientRequestTrailers(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	s := f.open(&ClientRequest{Header: []byte("POST / HTTP/1.1\r\n\r\n"), Body: []byte("abc")})
	var h request.Header
	h.Reset(nil)
	h.Add([]byte("X-Sum"), []byte("1"))
	if err := s.WriteTrailers(&h); err != nil {
		t.Fatal(err)
	}
	if got := f.waitForWrites(); !strings.HasSuffix(got, "data 1 abc\nheaders 1 end x-sum=1") {
		t.Errorf("sent %q", got)
	}
}

// TestClientWaits checks the ways in which Wait returns.
func TestClientWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeServer(t, "")
		s := f.get()
		begin := time.Now()
		s.SetReadTimeout(wire.Now(), time.Minute)
		pauses := 0
		s.OnSlowRead(wire.Now(), time.Second, func() { pauses++ })
		if err := s.Wait(); !errors.Is(err, wire.ErrTimeout) || time.Since(begin) != time.Minute || pauses != 1 {
			t.Errorf("%v after %v with %d pauses", err, time.Since(begin), pauses)
		}
		if f.c.ReserveStream(wire.Now(), &ClientLimits{}) {
			t.Error("a connection that was idle too long was reused")
		}
		// Each update ends one Wait.
		s.SetReadTimeout(wire.Now(), time.Minute)
		time.AfterFunc(time.Second, func() { _ = f.send("headers 1 :status=200") })
		if err := s.Wait(); err != nil {
			t.Error(err)
		}
		time.AfterFunc(2*time.Second, s.Interrupt)
		begin = time.Now()
		if err := s.Wait(); !errors.Is(err, wire.ErrInterrupted) || time.Since(begin) != 2*time.Second {
			t.Errorf("%v after %v", err, time.Since(begin))
		}
	})
}

// A peer that does not read blocks only the goroutines that send to it.
func TestClientPeerNotReading(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeServer(t, "window=10000000")
		f.m.mu.Lock()
		f.m.full = true
		f.m.mu.Unlock()
		s := f.open(&ClientRequest{Header: []byte("POST / HTTP/1.1\r\n\r\n"), Body: make([]byte, 60000)})
		if err := f.send("window 0 10000000"); err != nil {
			t.Fatal(err)
		}
		s.SetWriteTimeout(time.Second)
		if err := s.Write(make([]byte, 1<<20), true); !errors.Is(err, wire.ErrTimeout) {
			t.Errorf("Write: %v", err)
		}
		if err := f.send("headers 1 end :status=200"); err != nil || formatResponse(s) != "200 [0] ." {
			t.Errorf("response %v %s", err, formatResponse(s))
		}
		f.m.mu.Lock()
		f.m.full = false
		f.m.mu.Unlock()
		close(f.m.free)
		s.Close()
		synctest.Wait()
		if got := f.waitForWrites(); !strings.HasSuffix(got, "rst 1 CANCEL") {
			t.Errorf("sent %s", got)
		}
	})
}

// A peer may send a PING for each chunk of a long upload.
func TestClientPings(t *testing.T) {
	t.Parallel()
	f := newFakeServer(t, "")
	s := f.open(&ClientRequest{Header: []byte("POST / HTTP/1.1\r\nHost: h\r\n\r\n")})
	for i := range 3000 {
		if err := s.Write([]byte("x"), false); err != nil {
			t.Fatal(err)
		}
		if err := f.send("ping"); err != nil {
			t.Fatalf("after %d: %v", i, err)
		}
		f.waitForWrites()
	}
}

// unreserve cancels a reservation without opening a stream.
func (c *Client) unreserve() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.releaseStreamSlot()
	c.closeIfDone()
}
