package http1

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/request"
)

// seeds are edge-case messages for all request fuzz targets.
var seeds = []string{
	"GET / HTTP/1.1|Host: h||",
	"|GET http://u:80/%2e?q#f HTTP/1.1\nHost: h\n\n",
	"POST / HTTP/1.1|Host: h|Content-Length: 5||helloGET / HTTP/1.1|Host: h||",
	"POST / HTTP/1.1|Host: h|Transfer-Encoding: chunked||5;a=b|hello|0|A: b||GET /",
	"POST / HTTP/1.1|Host: h|Transfer-Encoding:\tChunked |X_Y: z||3 |abc|0||",
	"POST / HTTP/1.1|Host: h|Content-Length: 5|Transfer-Encoding: chunked||0||",
	"POST / HTTP/1.0|Content-Length: 007|Connection: keep-alive||1234567",
	"GET / HTTP/1.1|Host : h|A: b| c||",
	"GET / HTTP/1.1|Host: h\x00|A: b\rc||",
	"A /#00000% HTTP/1.0|0000:0||",
}

// fuzzLimits returns limits small enough for the fuzzer to reach.
func fuzzLimits() *Limits {
	return &Limits{MaxStartLineSize: 200, MaxFieldSize: 100, MaxHeaderSize: 400, MaxFields: 10, IgnoreInvalidHeaders: true}
}

// FuzzParseRequest parses every prefix of the input. The result must be consistent with that of the whole input, and
// all spans must lie within the header.
func FuzzParseRequest(f *testing.F) {
	for _, s := range seeds {
		f.Add([]byte(crlf(s)))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var whole, part request.Request
		n, err := ParseRequest(&whole, in, fuzzLimits())
		if n < 0 || n > len(in) || (err != nil && n != 0) {
			t.Fatalf("n %d of %d, err %v", n, len(in), err)
		}
		for i := range min(len(in), 1000) {
			m, early := ParseRequest(&part, in[:i], fuzzLimits())
			if early != nil && (err == nil || early.Status != err.Status) {
				t.Fatalf("after %d bytes: %v, after all: %v", i, early, err)
			}
			if m != 0 && (m != n || i < n) {
				t.Fatalf("after %d bytes: header block of %d, after all: %d", i, m, n)
			}
		}
		if n == 0 {
			return
		}
		checkSpans(t, &whole.Header, n)
		host, _, ok := NormalizeHost(nil, whole.Header.Bytes(whole.HostRaw))
		if whole.HostRaw.Len() > 0 && (!ok || len(host) == 0) {
			t.Fatalf("host %q", host)
		}
	})
}

// checkSpans checks that no field contains a byte that could terminate it.
func checkSpans(t *testing.T, h *request.Header, n int) {
	t.Helper()
	at := uint32(0)
	for i := range h.Fields {
		f := &h.Fields[i]
		if f.Name.Off < at || f.Name.Len() == 0 || f.Value.Off <= f.Name.End || f.LineEnd <= f.Value.End || int(f.LineEnd) > n {
			t.Fatalf("header %+v, header block of %d bytes", f, n)
		}
		if bytes.ContainsAny(h.Name(f), "\r\n\x00 :") || bytes.ContainsAny(h.Value(f), "\r\n\x00") {
			t.Fatalf("%q: %q", h.Name(f), h.Value(f))
		}
		at = f.LineEnd
	}
	// The serialized header must parse to the same fields.
	var again request.Header
	var line StatusLine
	out := append([]byte("HTTP/1.1 200 OK\r\n"), h.AppendFields(nil)...)
	if _, err := ParseResponse(&again, &line, append(out, "\r\n"...), &Limits{}); err != nil || len(again.Fields) != len(h.Fields) {
		t.Fatalf("%d fields became %d: %v", len(h.Fields), len(again.Fields), err)
	}
	for i := range again.Fields {
		if !bytes.Equal(again.Value(&again.Fields[i]), h.Value(&h.Fields[i])) {
			t.Fatalf("header %d changed in a round trip", i)
		}
	}
}

func FuzzParseResponse(f *testing.F) {
	for _, s := range []string{"HTTP/1.1 200 OK|A: b||", "HTTP/1.0 404|A :b\n\n", "HTTP/1.1 204 |Content-Length: 0||", "HTTP/0.9 x"} {
		f.Add([]byte(crlf(s)))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var h request.Header
		var line StatusLine
		for i := range min(len(in), 1000) {
			if n, err := ParseResponse(&h, &line, in[:i], fuzzLimits()); n > i || (err != nil && n != 0) {
				t.Fatalf("after %d bytes: n %d, err %v", i, n, err)
			}
		}
		n, err := ParseResponse(&h, &line, in, fuzzLimits())
		if err != nil || n == 0 {
			return
		}
		checkSpans(t, &h, n)
		framing, length, keep, err := ResponseFraming(request.MethodGet, &line, &h)
		if err == nil && (line.Status < 100 || line.Status > 999 ||
			(keep && framing == request.FramingUntilClose) || (framing == request.FramingLength && length <= 0)) {
			t.Fatalf("status %d, framing %d, length %d", line.Status, framing, length)
		}
	})
}

// FuzzDecoder checks that a chunked body decodes the same whole and byte by byte.
func FuzzDecoder(f *testing.F) {
	for _, s := range []string{"5;a=b|hello|0|A: b||rest", "1 |a|0||", "8000000000000000|", "0|A: b\n|"} {
		f.Add([]byte(crlf(s)))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var whole, bytewise BodyDecoder
		var trailers, trailersBytewise request.Header
		whole.Reset(request.FramingChunked, -1, &trailers, fuzzLimits())
		bytewise.Reset(request.FramingChunked, -1, &trailersBytewise, fuzzLimits())
		body, rest, err := decode(&whole, in, len(in)+1)
		body2, rest2, err2 := decode(&bytewise, in, 1)
		if body != body2 || string(rest) != string(rest2) || err != err2 || whole.Done() != bytewise.Done() {
			t.Fatalf("%q %q %v, byte by byte %q %q %v", body, rest, err, body2, rest2, err2)
		}
		if string(trailers.AppendFields(nil)) != string(trailersBytewise.AppendFields(nil)) {
			t.Fatal("trailers differ")
		}
	})
}

// FuzzAgainstNetHTTP checks that net/http frames and interprets every request that weir accepts in the same way. weir
// may be stricter.
func FuzzAgainstNetHTTP(f *testing.F) {
	for _, s := range seeds {
		f.Add([]byte(crlf(s)))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var r request.Request
		n, parseErr := ParseRequest(&r, in, fuzzLimits())
		if parseErr != nil || n == 0 || rejectedOnlyByNetHTTP(&r) {
			return
		}
		var d BodyDecoder
		d.Reset(r.Body.Framing, r.Body.DeclaredLength, nil, fuzzLimits())
		body, rest, err := decode(&d, in[n:], len(in))
		if err != nil || !d.Done() || blankInChunkLine(in[n:len(in)-len(rest)]) {
			return
		}
		reader := bufio.NewReaderSize(bytes.NewReader(in[r.RequestLine.Off:]), 1<<16)
		std, err := http.ReadRequest(reader)
		if err != nil {
			t.Fatalf("net/http rejects the headers: %v", err)
		}
		stdBody, err := io.ReadAll(std.Body)
		if err != nil {
			t.Fatalf("net/http refuses the body: %v", err)
		}
		stdRest, err := io.ReadAll(reader)
		if err != nil {
			t.Fatal(err)
		}
		if string(stdBody) != body || string(stdRest) != string(rest) {
			t.Fatalf("body %q, rest %q; net/http: body %q, rest %q", body, rest, stdBody, stdRest)
		}
		if std.Method != string(r.MethodName()) || std.Host != string(r.Header.Bytes(r.HostRaw)) {
			t.Fatalf("net/http has method %q, host %q", std.Method, std.Host)
		}
		if std.ContentLength != r.Body.DeclaredLength {
			t.Fatalf("length %d, in net/http %d", r.Body.DeclaredLength, std.ContentLength)
		}
	})
}

func isControl(c rune) bool { return (c < ' ' && c != '\t') || c == 0x7f }

// rejectedOnlyByNetHTTP reports whether r is valid but net/http rejects it for its own reasons.
func rejectedOnlyByNetHTTP(r *request.Request) bool {
	path, _, _ := SplitTarget(r.URI())
	_, _, err := DecodePath(nil, path, false)
	_, fragment, _ := bytes.Cut(r.URI(), []byte("#"))
	head := r.Header.Buf[r.RequestLine.Off:][:r.HeaderLength]
	dropped := bytes.Count(head, []byte("\n")) > len(r.Header.Fields)+2 // more lines than the request line, the fields and the empty line
	return err != nil ||                                                // net/http decodes the path eagerly
		bytes.IndexByte(fragment, '%') >= 0 || // and the fragment, which weir discards
		// nginx forwards such values.
		slices.ContainsFunc(r.Header.Fields, func(f request.HeaderField) bool { return bytes.ContainsFunc(r.Header.Value(&f), isControl) }) ||
		dropped || // net/http rejects or keeps fields, but never drops them
		(r.Scheme.Len() > 0 && r.Header.Bytes(r.HostRaw)[0] == '[') || // net/http fully validates IPv6 addresses
		r.Header.Has(request.HeaderTrailer) // net/http rejects trailer names that weir merely does not forward
}

// blankInChunkLine reports white space before a chunk extension. RFC 9112, 7.1.1 says to remove it, but net/http does
// not.
func blankInChunkLine(body []byte) bool {
	return bytes.Contains(body, []byte(" ;")) || bytes.Contains(body, []byte("\t;"))
}

// FuzzChunkedAgainstNetHTTP compares chunked responses in the same way.
func FuzzChunkedAgainstNetHTTP(f *testing.F) {
	for _, s := range []string{"5;a=b|hello|0|A: b||", "001|a|0||", "1;|a|0||", "0|0:\x03||"} {
		f.Add([]byte(crlf(s)))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var d BodyDecoder
		d.Reset(request.FramingChunked, -1, nil, fuzzLimits())
		body, rest, err := decode(&d, in, len(in)+1)
		if err != nil || !d.Done() || blankInChunkLine(in) {
			return
		}
		head := "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
		reader := bufio.NewReaderSize(io.MultiReader(strings.NewReader(head), bytes.NewReader(in)), 1<<16)
		std, err := http.ReadResponse(reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		stdBody, err := io.ReadAll(std.Body)
		stdRest, restErr := io.ReadAll(reader)
		control := func(r rune) bool { return isControl(r) && !strings.ContainsRune("\x00\r\n", r) }
		if err != nil && strings.Contains(err.Error(), "malformed MIME header") && bytes.ContainsFunc(in, control) {
			return // weir accepts such a character in a trailer, as nginx does
		}
		if err := errors.Join(err, restErr); err != nil || string(stdBody) != body || string(stdRest) != string(rest) {
			t.Fatalf("body %q, rest %q; net/http: body %q, rest %q, err %v", body, rest, stdBody, stdRest, err)
		}
	})
}

// FuzzDecodePath checks that normalization is idempotent and never escapes the root.
func FuzzDecodePath(f *testing.F) {
	for _, s := range []string{"/", "/a/%2e%2e/b", "//a/./..", "/%2f..%2f", "/a%00", "/%"} {
		f.Add([]byte(s), true)
		f.Add([]byte(s), false)
	}
	f.Fuzz(func(t *testing.T, raw []byte, merge bool) {
		if len(raw) > 0 && raw[0] != '/' {
			return
		}
		path, plain, err := DecodePath(nil, raw, merge)
		if err != nil {
			return
		}
		if len(path) == 0 || path[0] != '/' || plain != bytes.Equal(path, raw) {
			t.Fatalf("%q, plain %v", path, plain)
		}
		if merge && bytes.Contains(path, []byte("//")) {
			t.Fatalf("slashes in %q", path)
		}
		for segment := range bytes.SplitSeq(path, []byte("/")) {
			if s := string(segment); s == "." || s == ".." {
				t.Fatalf("dots in %q", path)
			}
		}
	})
}
