package http2

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	xhttp2 "golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// serverTester drives a ServerConn without a socket. Client frames are written as text:
//
//	S 4=100      SETTINGS, with the IDs of RFC 9113
//	H1 get a=b   HEADERS on stream 1; "get" and "post" expand to their fields
//	H1+ get      the same without END_HEADERS; C1 and C1+ are CONTINUATION
//	D1 text      DATA
//	e            after a stream ID: END_STREAM
//	R1 8         RST_STREAM
//	W1 100       WINDOW_UPDATE
//	P text       PING
//	X 0a0b       raw bytes
//
// Server frames are reported in the same notation, except for the connection preface.
type serverTester struct {
	t           testing.TB
	c           *ServerConn
	waits       wire.WaitMeter
	serve       func(s *ServerStream)
	freeStreams []*ServerStream // like a Handler's pool
	gate        sync.Mutex      // held during Receive, so that a whole batch arrives before any of it is served

	mu          sync.Mutex
	out         bytes.Buffer // what the server has sent
	writeBudget int          // bytes that the client accepts, or -1 for no limit
	budgetCond  *sync.Cond   // signaled when writeBudget grows
	refused     []string
	woken       int
	open        int // streams that have not been released

	block bytes.Buffer
	enc   *hpack.Encoder
	dec   *hpack.Decoder
}

func testLimits() Limits {
	return Limits{
		MaxStreams:          4,
		InitialStreamWindow: 65535,
		HeaderLimits: multiplex.HeaderLimits{
			MaxHeaderSize:        4096,
			MaxHeaderFieldSize:   1024,
			MaxHeaderFields:      30,
			IgnoreInvalidHeaders: true,
		},
	}
}

// newServerTester must be called in a synctest bubble.
func newServerTester(t testing.TB, serve func(s *ServerStream)) *serverTester {
	r := &serverTester{t: t, serve: serve, writeBudget: -1}
	r.budgetCond = sync.NewCond(&r.mu)
	r.enc = hpack.NewEncoder(&r.block)
	r.dec = hpack.NewDecoder(4096, nil)
	workers := &multiplex.WorkerPool{}
	r.c = NewServerConn(r, r, workers, testLimits(), 1)
	t.Cleanup(func() {
		r.setWriteBudget(-1)
		r.c.Fail(io.EOF)
		r.c.Wait()
		workers.Close()
		if r.open != 0 {
			t.Errorf("%d streams were never released", r.open)
		}
	})
	return r
}

func (r *serverTester) NewStream() *ServerStream {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open++
	if n := len(r.freeStreams); n > 0 {
		s := r.freeStreams[n-1]
		r.freeStreams = r.freeStreams[:n-1]
		s.Request.Reset(&client.ConnInfo{}, 0)
		return s
	}
	s := &ServerStream{Stream: multiplex.Stream{Request: &request.Request{}}}
	s.Request.Reset(&client.ConnInfo{}, 0)
	return s
}

func (r *serverTester) Serve(s *ServerStream) {
	r.gate.Lock() // streams pass the gate one by one and then run concurrently
	serve := r.serve
	r.gate.Unlock()
	serve(s)
}

func (r *serverTester) Release(s *ServerStream) {
	s.FreeLargeBuffers()
	r.mu.Lock()
	r.freeStreams = append(r.freeStreams, s)
	r.open--
	r.mu.Unlock()
}

func (r *serverTester) LimitsFor(authority string) *multiplex.HeaderLimits {
	if authority != "narrow" {
		return nil
	}
	l := testLimits()
	l.MaxHeaderFieldSize = 100
	l.AllowUnderscores = true
	return &l.HeaderLimits
}

func (r *serverTester) OnStreamError(reason string) { r.refused = append(r.refused, reason) }
func (r *serverTester) SetActive(bool)              {}
func (r *serverTester) Wake()                       { r.woken++ }

// TryWrite implements ServerTransport.
func (r *serverTester) TryWrite(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.writeBudget >= 0 {
		p = p[:min(len(p), r.writeBudget)]
		r.writeBudget -= len(p)
	}
	return r.out.Write(p)
}

func (r *serverTester) WaitMeter() *wire.WaitMeter { return &r.waits }

func (r *serverTester) Pending() bool { return false }

// Write implements ServerTransport.
func (r *serverTester) Write(p []byte) error {
	for len(p) > 0 {
		n, _ := r.TryWrite(p)
		p = p[n:]
		if len(p) > 0 {
			r.mu.Lock()
			for r.writeBudget == 0 {
				r.budgetCond.Wait()
			}
			r.mu.Unlock()
		}
	}
	return nil
}

// setWriteBudget sets how many bytes the client accepts; -1 means no limit.
func (r *serverTester) setWriteBudget(limit int) {
	r.mu.Lock()
	r.writeBudget = limit
	r.budgetCond.Broadcast()
	r.mu.Unlock()
}

// send sends client frames, separated by ";".
func (r *serverTester) send(words string) error {
	r.t.Helper()
	var wire []byte
	for word := range strings.SplitSeq(words, ";") {
		wire = r.append(wire, strings.TrimSpace(word))
	}
	r.gate.Lock()
	defer r.gate.Unlock()
	err := r.c.Receive(wire)
	r.c.Flush()
	if err != nil {
		r.c.Fail(err)
	}
	return err
}

// start sends the preface.
func (r *serverTester) start() {
	r.t.Helper()
	if err := r.send("X " + hex.EncodeToString([]byte(Preface)) + "; S"); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
	r.received()
}

func (r *serverTester) append(dst []byte, word string) []byte {
	r.t.Helper()
	verb, rest, _ := strings.Cut(word, " ")
	kind := verb[0]
	flags := uint8(0)
	digits := strings.Trim(verb[1:], "e+")
	id, _ := strconv.Atoi(digits)
	if strings.Contains(verb, "e") {
		flags |= FlagEndStream
	}
	h := FrameHeader{Stream: uint32(id), Flags: flags}
	var payload []byte
	switch kind {
	case 'S':
		var list []Setting
		for _, f := range strings.Fields(rest) {
			k, v, _ := strings.Cut(f, "=")
			key, _ := strconv.Atoi(k)
			value, _ := strconv.ParseUint(v, 10, 32)
			list = append(list, Setting{SettingID(key), uint32(value)})
		}
		return AppendSettings(dst, list...)
	case 'H', 'C':
		h.Type = map[byte]FrameType{'H': FrameHeaders, 'C': FrameContinuation}[kind]
		if !strings.Contains(verb, "+") {
			h.Flags |= FlagEndHeaders
		}
		payload = r.encode(rest)
	case 'D':
		h.Type = FrameData
		payload = []byte(rest)
	case 'R':
		code, _ := strconv.Atoi(rest)
		return AppendRSTStream(dst, h.Stream, ErrorCode(code))
	case 'W':
		n, _ := strconv.Atoi(rest)
		return AppendWindowUpdate(dst, h.Stream, int32(n))
	case 'P':
		var data [8]byte
		copy(data[:], rest)
		return AppendPing(dst, data, false)
	case 'X':
		raw, err := hex.DecodeString(rest)
		if err != nil {
			r.t.Fatal(err)
		}
		return append(dst, raw...)
	default:
		r.t.Fatalf("unknown word %q", word)
	}
	h.Length = len(payload)
	return append(AppendFrameHeader(dst, h), payload...)
}

// encode builds a header block from "name=value" pairs.
func (r *serverTester) encode(fields string) []byte {
	r.block.Reset()
	for _, f := range strings.Fields(fields) {
		switch f {
		case "get", "post":
			for _, p := range []string{":method=" + strings.ToUpper(f), ":scheme=https", ":path=/", ":authority=a"} {
				name, value, _ := strings.Cut(p, "=")
				_ = r.enc.WriteField(hpack.HeaderField{Name: name, Value: value})
			}
			continue
		}
		name, value, _ := strings.Cut(f, "=")
		value, err := strconv.Unquote(`"` + value + `"`)
		if err != nil {
			r.t.Fatal(err)
		}
		name, err = strconv.Unquote(`"` + name + `"`)
		if err != nil {
			r.t.Fatal(err)
		}
		_ = r.enc.WriteField(hpack.HeaderField{Name: name, Value: strings.ReplaceAll(value, "␣", " ")})
	}
	return bytes.Clone(r.block.Bytes())
}

// received returns the frames that the server has sent since the last call, as parsed by an independent implementation.
func (r *serverTester) received() string {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	framer := xhttp2.NewFramer(io.Discard, bytes.NewReader(r.out.Bytes()))
	framer.ReadMetaHeaders = r.dec
	var list []string
	for {
		f, err := framer.ReadFrame()
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err != nil {
			r.t.Fatalf("the server's frames cannot be read: %v", err)
		}
		list = append(list, describe(f))
	}
	r.out.Reset()
	return strings.Join(list, "; ")
}

func describe(f xhttp2.Frame) string {
	h := f.Header()
	end := ""
	if h.Flags.Has(xhttp2.FlagDataEndStream) {
		end = "e"
	}
	switch f := f.(type) {
	case *xhttp2.MetaHeadersFrame:
		s := fmt.Sprintf("H%d%s", h.StreamID, end)
		for _, field := range f.Fields {
			s += " " + field.Name + "=" + field.Value
		}
		return s
	case *xhttp2.DataFrame:
		if len(f.Data()) > 40 {
			return fmt.Sprintf("D%d%s (%d)", h.StreamID, end, len(f.Data()))
		}
		return strings.TrimSpace(fmt.Sprintf("D%d%s %s", h.StreamID, end, f.Data()))
	case *xhttp2.RSTStreamFrame:
		return fmt.Sprintf("R%d %s", h.StreamID, ErrorCode(f.ErrCode))
	case *xhttp2.GoAwayFrame:
		return fmt.Sprintf("G %d %s", f.LastStreamID, ErrorCode(f.ErrCode))
	case *xhttp2.WindowUpdateFrame:
		return fmt.Sprintf("W%d %d", h.StreamID, f.Increment)
	case *xhttp2.SettingsFrame:
		if f.IsAck() {
			return "S ack"
		}
		return "S"
	case *xhttp2.PingFrame:
		return strings.TrimRight(fmt.Sprintf("P %s", f.Data[:]), "\x00")
	}
	return h.Type.String()
}

// writeTextResponse sends a complete response.
func writeTextResponse(s *ServerStream, text string) {
	p := &s.Request.Response
	p.Status = 200
	p.Length = int64(len(text))
	if s.WriteHeader(&multiplex.ResponseHeaderOptions{EndStream: text == ""}) == nil && text != "" {
		_ = s.Write([]byte(text), true)
		_ = s.Finish(true)
	}
}

// rejectRequest responds to a malformed request with 400.
func rejectRequest(s *ServerStream) {
	s.Request.Response.Status = 400
	_ = s.WriteHeader(&multiplex.ResponseHeaderOptions{EndStream: true}) // the client may be gone
}

// echo responds with the request header, in HTTP/1 format, and the body.
func echo(s *ServerStream) {
	if s.HeadersTooLarge {
		writeTextResponse(s, "too large")
		return
	}
	if s.MalformedReason != "" {
		rejectRequest(s)
		return
	}
	text := strings.ReplaceAll(string(s.Request.Header.Buf), "\r\n", "|")
	for {
		p, err := s.Read()
		if err == io.EOF {
			break
		}
		if _, ok := errors.AsType[*StreamError](err); ok {
			rejectRequest(s)
			return
		}
		if err != nil {
			text += " error: " + err.Error()
			break
		}
		text += " body: " + string(p)
	}
	t := &s.Request.Body.Trailers
	for i := range t.Fields {
		text += " trailer: " + string(t.Name(&t.Fields[i]))
	}
	s.Request.Response.AddedHeaders = append(s.Request.Response.AddedHeaders[:0], request.AddedHeader{Name: "X-Got", Value: []byte(text)})
	writeTextResponse(s, "")
}
