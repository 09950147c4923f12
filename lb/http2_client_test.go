package lb_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

// newH2Client returns an HTTP/2-only net/http client with one connection to a balancer address.
func newH2Client(t *testing.T, b *lbtest.Balancer, written string) *http.Client {
	t.Helper()
	p := &http.Protocols{}
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	addr := b.Addr(written)
	tr := &http.Transport{
		Protocols: p, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableCompression: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		},
	}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: lbtest.Timeout}
}

// framer is a frame-level HTTP/2 client.
type framer struct {
	*lbtest.Client
	t                *testing.T
	r                http2.FrameReader
	rest             []byte
	encoder          http2.Encoder
	decoder          *http2.Decoder
	fields           []string         // of the header block being decoded
	autoWindowUpdate bool             // send WINDOW_UPDATE for received DATA
	authority        string           // "a" if empty
	batched          *strings.Builder // output collected by batch; if nil, writes go out at once
}

// frame is a frame received from the server.
type frame struct {
	http2.FrameHeader
	payload string
	fields  []string
}

// newFramer starts HTTP/2 on a connection.
func newFramer(t *testing.T, c *lbtest.Client, settings ...http2.Setting) *framer {
	t.Helper()
	f := &framer{Client: c, t: t, autoWindowUpdate: true}
	f.decoder = http2.NewDecoder(4096, func(name, value string) { f.fields = append(f.fields, name+": "+value) })
	f.Send(http2.Preface + string(http2.AppendSettings(nil, settings...)))
	return f
}

// Send writes raw bytes, or collects them during batch.
func (f *framer) Send(text string) {
	f.t.Helper()
	if f.batched != nil {
		f.batched.WriteString(text)
		return
	}
	f.Client.Send(text)
}

// batch sends everything that act sends in a single write.
func (f *framer) batch(act func()) {
	f.t.Helper()
	f.batched = &strings.Builder{}
	act()
	text := f.batched.String()
	f.batched = nil
	f.Send(text)
}

// sendHeaders sends a HEADERS frame for the method and path in line, plus fields of the form "name: value".
func (f *framer) sendHeaders(stream uint32, end bool, line string, fields ...string) {
	f.t.Helper()
	method, path, _ := strings.Cut(line, " ")
	block := f.encoder.Begin(nil)
	for _, s := range append([]string{":method: " + method, ":scheme: http", ":path: " + path, ":authority: " + cmp.Or(f.authority, "a")}, fields...) {
		at := 1 + strings.Index(s[1:], ": ")
		block = f.encoder.Append(block, []byte(s[:at]), []byte(s[at+2:]))
	}
	h := http2.FrameHeader{Length: len(block), Type: http2.FrameHeaders, Flags: http2.FlagEndHeaders, Stream: stream}
	if end {
		h.Flags |= http2.FlagEndStream
	}
	f.Send(string(append(http2.AppendFrameHeader(nil, h), block...)))
}

// sendData sends a DATA frame.
func (f *framer) sendData(stream uint32, end bool, text string) {
	f.t.Helper()
	h := http2.FrameHeader{Length: len(text), Type: http2.FrameData, Stream: stream}
	if end {
		h.Flags |= http2.FlagEndStream
	}
	f.Send(string(http2.AppendFrameHeader(nil, h)) + text)
}

// next returns the server's next frame; ok is false once the connection has closed.
func (f *framer) next() (got frame, ok bool) {
	f.t.Helper()
	for {
		h, payload, rest, whole, err := f.r.Next(f.rest)
		if err != nil {
			f.t.Fatal(err)
		}
		f.rest = rest
		if whole {
			return f.decode(h, string(payload)), true
		}
		buf := make([]byte, 64<<10)
		if err := f.SetReadDeadline(time.Now().Add(lbtest.Timeout)); err != nil {
			return got, false
		}
		n, err := f.Read(buf)
		if e, slow := err.(net.Error); slow && e.Timeout() {
			f.t.Fatal("timed out waiting for a frame")
		}
		if n == 0 {
			return got, false
		}
		f.rest = buf[:n]
	}
}

// decode parses a frame and acknowledges it if required.
func (f *framer) decode(h http2.FrameHeader, payload string) frame {
	got := frame{FrameHeader: h, payload: payload}
	switch h.Type {
	case http2.FrameHeaders:
		f.fields = nil
		f.decoder.Begin(true)
		if err := f.decoder.Write([]byte(payload), 1<<20); err != nil {
			f.t.Fatal(err)
		}
		if err := f.decoder.End(); err != nil {
			f.t.Fatal(err)
		}
		got.fields = f.fields
	case http2.FrameData:
		if f.autoWindowUpdate && h.Length > 0 {
			more := http2.AppendWindowUpdate(nil, 0, int32(h.Length))
			if !h.Has(http2.FlagEndStream) {
				more = http2.AppendWindowUpdate(more, h.Stream, int32(h.Length))
			}
			f.Send(string(more))
		}
	}
	return got
}

// readUntil returns the frames up to the first one of the given type on a stream.
func (f *framer) readUntil(kind http2.FrameType, stream uint32) []frame {
	f.t.Helper()
	var all []frame
	for {
		got, ok := f.next()
		if !ok {
			f.t.Fatalf("the connection ended before a frame of type %d on stream %d: %+v", kind, stream, all)
		}
		all = append(all, got)
		if got.Type == kind && got.Stream == stream {
			return all
		}
	}
}

// readResponse returns a stream's status and body as "200 body", or "reset CODE" if it was reset.
func (f *framer) readResponse(stream uint32) string {
	f.t.Helper()
	status := ""
	body := ""
	for {
		got, ok := f.next()
		switch {
		case !ok:
			return strings.TrimSpace(status + " " + body + " (cut off)")
		case got.Stream != stream:
			continue
		case got.Type == http2.FrameRSTStream:
			return fmt.Sprintf("reset %s", http2.ErrorCode(got.payload[3]))
		case got.Type == http2.FrameHeaders && status == "":
			status = strings.TrimPrefix(got.fields[0], ":status: ")
		case got.Type == http2.FrameHeaders:
			body += " + " + strings.Join(got.fields, ", ")
		case got.Type == http2.FrameData:
			body += got.payload
		default:
			continue
		}
		if got.Has(http2.FlagEndStream) {
			return strings.TrimSpace(status + " " + body)
		}
	}
}
