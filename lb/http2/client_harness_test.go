package http2

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/http2/hpack"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// memTransport is a Transport that records what is written.
type memTransport struct {
	mu   sync.Mutex
	out  bytes.Buffer
	full bool // non-blocking writes accept nothing
	free chan struct{}
	down bool
	err  error
}

func newMemTransport() *memTransport { return &memTransport{free: make(chan struct{})} }

func (m *memTransport) TryWrite(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.full || m.err != nil {
		return 0, m.err
	}
	return m.out.Write(p)
}

func (m *memTransport) Pending() bool { return false }

func (m *memTransport) Write(p []byte) (int, error) {
	m.mu.Lock()
	full := m.full
	m.mu.Unlock()
	if full {
		<-m.free
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err != nil {
		return 0, m.err
	}
	return m.out.Write(p)
}

func (m *memTransport) Shutdown() {
	m.mu.Lock()
	m.down = true
	m.mu.Unlock()
}

func (m *memTransport) isDown() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.down
}

// fakeServer is the peer of a client under test. It sends and reports frames as text: "headers 1 end :status=200 a=b",
// "data 1 hello", "rst 1 CANCEL".
type fakeServer struct {
	t       *testing.T
	c       *Client
	m       *memTransport
	enc     *hpack.Encoder
	encoded bytes.Buffer
	dec     *hpack.Decoder
	fields  []string
}

// newFakeServer returns a server and its client, which has received the server's SETTINGS.
func newFakeServer(t *testing.T, settings string) *fakeServer {
	t.Helper()
	f := &fakeServer{t: t, m: newMemTransport()}
	f.enc = hpack.NewEncoder(&f.encoded)
	f.dec = hpack.NewDecoder(4096, func(h hpack.HeaderField) { f.fields = append(f.fields, h.Name+"="+h.Value) })
	f.c = NewClient(f.m, nil)
	if settings != "-" {
		f.send(strings.TrimSpace("settings " + settings))
		f.waitForWrites()
	}
	return f
}

// waitForWrites waits until the client has written its queued frames, and consumes them.
func (f *fakeServer) waitForWrites() string {
	f.t.Helper()
	for i := 0; ; i++ {
		f.c.mu.Lock()
		idle := !f.c.writing && len(f.c.outBuf) == 0
		f.c.mu.Unlock()
		if idle {
			return f.received()
		}
		if i > 1e6 {
			f.t.Fatal("nothing is written")
		}
		yield()
	}
}

// send feeds frames to the client and returns the client's error.
func (f *fakeServer) send(frames ...string) error {
	f.t.Helper()
	var wire []byte
	for _, text := range frames {
		wire = append(wire, f.frame(text)...)
	}
	return f.c.Receive(wire)
}

func codeNamed(name string) ErrorCode {
	for c := NoError; c <= HTTP11Required; c++ {
		if c.String() == name {
			return c
		}
	}
	return 0xff
}

// frame encodes a frame from its text form.
func (f *fakeServer) frame(text string) []byte {
	f.t.Helper()
	word := strings.Fields(text)
	number := func(i int) uint64 {
		if i >= len(word) {
			return 0
		}
		n, _ := strconv.ParseUint(word[i], 10, 32)
		return n
	}
	stream := uint32(number(1))
	switch word[0] {
	case "raw":
		b, err := hex.DecodeString(strings.Join(word[1:], ""))
		if err != nil {
			f.t.Fatal(err)
		}
		return b
	case "settings":
		return f.settings(word[1:])
	case "ack":
		return AppendSettingsAck(nil)
	case "ping":
		return AppendPing(nil, [8]byte{1, 2}, false)
	case "rst":
		return AppendRSTStream(nil, stream, codeNamed(word[2]))
	case "goaway":
		return AppendGoAway(nil, stream, codeNamed(word[2]))
	case "window":
		return AppendWindowUpdate(nil, stream, int32(number(2)))
	case "push":
		return AppendFrameHeader(nil, FrameHeader{Type: FramePushPromise, Stream: stream})
	case "data":
		return f.data(stream, text)
	case "headers", "part", "continuation":
		return f.headers(stream, word)
	}
	f.t.Fatalf("unknown frame %q", text)
	return nil
}

func (f *fakeServer) settings(word []string) []byte {
	ids := map[string]SettingID{"streams": SettingMaxConcurrentStreams, "window": SettingInitialWindowSize, "frame": SettingMaxFrameSize}
	var list []Setting
	for _, w := range word {
		name, value, _ := strings.Cut(w, "=")
		n, _ := strconv.ParseUint(value, 10, 32)
		list = append(list, Setting{ids[name], uint32(n)})
	}
	return AppendSettings(nil, list...)
}

// data encodes "data 1 [end] text", where text may be "×N" for N bytes.
func (f *fakeServer) data(stream uint32, text string) []byte {
	rest := strings.SplitN(text, " ", 3)
	h := FrameHeader{Type: FrameData, Stream: stream}
	body := ""
	if len(rest) > 2 {
		body = rest[2]
	}
	if after, ok := strings.CutPrefix(body, "end"); ok {
		h.Flags = FlagEndStream
		body = strings.TrimPrefix(after, " ")
	}
	if count, ok := strings.CutPrefix(body, "×"); ok {
		n, _ := strconv.Atoi(count)
		body = strings.Repeat("x", n)
	}
	h.Length = len(body)
	return append(AppendFrameHeader(nil, h), body...)
}

// headers encodes "headers 1 [end] name=value …". With "part", a CONTINUATION must follow.
func (f *fakeServer) headers(stream uint32, word []string) []byte {
	h := FrameHeader{Type: FrameHeaders, Stream: stream, Flags: FlagEndHeaders}
	switch word[0] {
	case "part":
		h.Flags = 0
	case "continuation":
		h.Type = FrameContinuation
	}
	f.encoded.Reset()
	for _, w := range word[2:] {
		if w == "end" {
			h.Flags |= FlagEndStream
			continue
		}
		name, value, _ := strings.Cut(w, "=")
		if i := strings.IndexByte(name[1:], ':'); i >= 0 { // ":name:value" is the form for names that contain "="
			name, value = name[:i+1], name[i+2:]
		}
		if err := f.enc.WriteField(hpack.HeaderField{Name: name, Value: strings.NewReplacer("␠", " ", "␍", "\r\n").Replace(value)}); err != nil {
			f.t.Fatal(err)
		}
	}
	h.Length = f.encoded.Len()
	return append(AppendFrameHeader(nil, h), f.encoded.Bytes()...)
}

// received returns the frames that the client has sent since the last call, one per line.
func (f *fakeServer) received() string {
	f.t.Helper()
	f.m.mu.Lock()
	b := bytes.Clone(f.m.out.Bytes())
	f.m.out.Reset()
	f.m.mu.Unlock()
	var lines []string
	if rest, ok := bytes.CutPrefix(b, []byte(Preface)); ok {
		lines = append(lines, "preface")
		b = rest
	}
	for len(b) > 0 {
		h := parseFrameHeader(b)
		lines = append(lines, f.formatFrame(&h, b[FrameHeaderSize:FrameHeaderSize+h.Length]))
		b = b[FrameHeaderSize+h.Length:]
	}
	return strings.Join(lines, "\n")
}

// formatFrame returns the text form of a frame.
func (f *fakeServer) formatFrame(h *FrameHeader, p []byte) string {
	end := ""
	if h.Has(FlagEndStream) {
		end = " end"
	}
	switch h.Type {
	case FrameData:
		body := string(p)
		if len(body) > 40 {
			body = fmt.Sprintf("×%d", len(body))
		}
		return strings.TrimSpace(fmt.Sprintf("data %d%s %s", h.Stream, end, body))
	case FrameHeaders, FrameContinuation:
		if h.Type == FrameContinuation {
			end = " continued"
		}
		f.fields = nil
		if _, err := f.dec.Write(p); err != nil {
			f.t.Fatal(err)
		}
		return fmt.Sprintf("headers %d%s %s", h.Stream, end, strings.Join(f.fields, " "))
	case FrameRSTStream:
		return fmt.Sprintf("rst %d %v", h.Stream, ErrorCode(p[3]))
	case FrameGoAway:
		return fmt.Sprintf("goaway %d %v", p[3], ErrorCode(p[7]))
	case FrameWindowUpdate:
		n, _ := parseWindowUpdate(h, p)
		return fmt.Sprintf("window %d %d", h.Stream, n)
	case FrameSettings:
		if h.Has(FlagAck) {
			return "ack"
		}
		return "settings"
	case FramePing:
		return "pong"
	}
	return fmt.Sprintf("frame %d", h.Type)
}

// open starts a GET, or a POST with a body.
func (f *fakeServer) open(o *ClientRequest) *ClientStream {
	f.t.Helper()
	if o.Header == nil {
		o.Header = []byte("GET / HTTP/1.1\r\nHost: h\r\n\r\n")
		o.BodyComplete = true
	}
	if !f.c.ReserveStream(wire.Now(), &ClientLimits{}) {
		f.t.Fatal("ReserveStream failed")
	}
	s, _, err := f.c.Open(o)
	if err != nil {
		f.t.Fatal(err)
	}
	return s
}

// get starts a request and discards its frames.
func (f *fakeServer) get() *ClientStream {
	f.t.Helper()
	s := f.open(&ClientRequest{})
	f.waitForWrites()
	return s
}

// formatResponse describes everything that a stream has received: headers, body, trailers or error.
func formatResponse(s *ClientStream) string {
	var b strings.Builder
	var h request.Header
	for {
		status, err := s.ResponseHeader(&h, nil)
		if err != nil {
			return b.String() + err.Error()
		}
		if status == 0 {
			return b.String() + "no head"
		}
		fmt.Fprintf(&b, "%d%s", status, formatHeader(&h))
		if status >= 200 {
			break
		}
		b.WriteString(" | ")
	}
	fmt.Fprintf(&b, " [%d] ", s.ContentLength())
	for {
		p, done, err := s.Next()
		b.Write(p)
		switch {
		case err != nil:
			return b.String() + "! " + err.Error()
		case done:
			var trailers request.Header
			s.Trailers(&trailers, nil)
			return b.String() + "." + formatHeader(&trailers)
		case len(p) == 0:
			return b.String() + "…"
		}
	}
}

func formatHeader(h *request.Header) string {
	var list []string
	for i := range h.Fields {
		f := &h.Fields[i]
		list = append(list, fmt.Sprintf(" %s=%s", h.Name(f), h.Value(f)))
	}
	slices.Sort(list)
	return strings.Join(list, "")
}
