package directives

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestDirectiveScriptsOverStreams runs the directive scripts over HTTP/2 and HTTP/3. Both must give the responses and
// log lines that the scripts expect from HTTP/1, apart from the differences in streamNeutral.
func TestDirectiveScriptsOverStreams(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	files, err := filepath.Glob(directiveScripts)
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		_, cases := readScript(t, file)
		for _, c := range slices.DeleteFunc(cases, (*scriptCase).needsHTTP1) {
			for _, version := range []int{2, 3} {
				t.Run(fmt.Sprintf("HTTP%d/%s", version, c.title), func(t *testing.T) {
					t.Parallel()
					c.runOverStreams(t, version)
				})
			}
		}
	}
}

// http1Cases are the starts of the titles of cases that depend on HTTP/1 or on a plaintext port.
var http1Cases = []string{
	"ssl_reject_handshake: every", "ssl_verify_client: requires", // these settings would also apply to the client's connection
	"max_headers:", "client_header_buffer_size,", // pseudo-headers replace the request line and Host
	"proxy_force_ranges: a response without", // as in nginx, a 204 has no Content-Type on a stream
	"proxy_pass: 426",                        // Upgrade is connection-specific
}

var (
	http1Step    = regexp.MustCompile(`(?m)^<closed|^<$|^<"|^> .* HTTP/1\.0$|^> PROXY `)
	scriptListen = regexp.MustCompile(`listen (127\.0\.0\.1:\d+)( default_server)?;`)
)

// needsHTTP1 reports whether the case is run only over HTTP/1. That includes cases that measure transfer times.
func (c *scriptCase) needsHTTP1() bool {
	return c.stream != "" || strings.Contains(c.http, "$request_time") || http1Step.MatchString(strings.Join(c.steps, "\n")) ||
		slices.ContainsFunc(http1Cases, func(start string) bool { return strings.HasPrefix(c.title, start) })
}

func (c *scriptCase) runOverStreams(t *testing.T, version int) {
	listen := "listen $1 quic$2;"
	if version == 2 {
		listen = "listen $1 ssl$2; http2 on;"
	}
	b, conf, replacements := c.prepare(t)
	fixture.WriteKeyPair(t, b, "streams", fixture.ECKey(t))
	fixture.Reload(t, b, scriptListen.ReplaceAllString(conf, listen+" ssl_certificate streams.crt; ssl_certificate_key streams.key;"))
	target := &streamGateway{Weir: fixture.Weir{Balancer: b}, t: t, version: version}
	replacer := scriptReplacer(t, target, append(replacements, fmt.Sprintf("HTTP/%d.0", version), "HTTP/1.1"))
	trailers := strings.Contains(conf, "add_trailer")
	if want, got := streamNeutral(c.steps, trailers), streamNeutral(c.runSteps(t, target, replacer), trailers); !slices.Equal(got, want) {
		t.Errorf("unexpected transcript:\n%s", golden.Diff(want, got))
	}
}

var (
	connectionHeaderLine = regexp.MustCompile(`^<   (connection|keep-alive|transfer-encoding):`)
	reasonPhrase         = regexp.MustCompile(`^(< http/1.1 \d+).*`)
)

// streamNeutral removes from a transcript what differs between HTTP/1 in plaintext and the later versions with TLS: the
// case of header names, reason phrases, connection-specific headers, the scheme, the position of Cookie, and with
// trailers, Content-Length.
func streamNeutral(transcript []string, trailers bool) (lines []string) {
	var cookies []string
	for _, line := range transcript {
		line = strings.ReplaceAll(strings.ToLower(line), "https", "http")
		switch {
		case connectionHeaderLine.MatchString(line), trailers && strings.HasPrefix(line, "<   content-length:"):
		case strings.HasPrefix(line, "<   | cookie:"):
			cookies = append(cookies, line)
		default:
			lines = append(lines, reasonPhrase.ReplaceAllString(line, "$1"))
		}
	}
	return append(lines, cookies...)
}

// streamGateway is a scriptTarget that translates each HTTP/1 connection to one of a later version.
type streamGateway struct {
	fixture.Weir
	t       *testing.T
	version int
}

// streamRoundTrip sends a request. Each call of the result returns one response, interim or final.
type streamRoundTrip func(line string, fields []string, body string) (next func() *lbtest.Response)

func (g *streamGateway) Dial(addr string) *lbtest.Client {
	conn := &gatewayConn{t: g.t}
	if g.version == 2 {
		conn.roundTrip = g.dialHTTP2(addr)
	} else {
		conn.roundTrip = g.dialHTTP3(addr)
	}
	conn.Conn, _ = net.Pipe() // provides the methods that do not matter
	return lbtest.NewClient(g.t, conn)
}

func (g *streamGateway) dialHTTP3(addr string) streamRoundTrip {
	c := g.DialHTTP3(addr)
	return func(line string, fields []string, body string) func() *lbtest.Response {
		method, path, _ := strings.Cut(line, " ")
		frames := lbtest.HTTP3Headers(append([]string{":method: " + method, ":scheme: https", ":path: " + path, ":authority: " + fields[0]}, fields[1:]...)...)
		if body != "" {
			frames += lbtest.HTTP3Data(body)
		}
		return c.Start(frames).ReadResponse
	}
}

func (g *streamGateway) dialHTTP2(addr string) streamRoundTrip {
	c, err := g.Weir.Dial(addr).TLS(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		g.t.Fatal(err)
	}
	f := fixture.NewFramer(g.t, c)
	lastID := -1
	return func(line string, fields []string, body string) func() *lbtest.Response {
		lastID += 2
		id := uint32(lastID)
		f.Authority = fields[0]
		f.SendHeaders(id, body == "", line, fields[1:]...)
		if body != "" {
			f.SendData(id, true, body)
		}
		return func() *lbtest.Response { return f.ReadStreamResponse(id) }
	}
}

// gatewayConn takes complete HTTP/1 requests and returns HTTP/1 responses, on the test's goroutine.
type gatewayConn struct {
	net.Conn
	t          *testing.T
	roundTrip  streamRoundTrip
	pending    []func() *lbtest.Response
	lastIsHEAD bool
	output     strings.Reader
}

func (c *gatewayConn) Write(p []byte) (int, error) {
	for r := bufio.NewReader(strings.NewReader(string(p))); ; {
		line, err := r.ReadString('\n')
		if err != nil {
			return len(p), nil
		}
		fields, body := c.readRequest(r)
		c.lastIsHEAD = strings.HasPrefix(line, "HEAD ")
		c.pending = append(c.pending, c.roundTrip(strings.TrimSuffix(line, " HTTP/1.1\r\n"), fields, body))
	}
}

// readRequest reads the rest of a request after its first line. fields[0] is the value of Host.
func (c *gatewayConn) readRequest(r *bufio.Reader) (fields []string, body string) {
	fields = []string{""}
	content := io.LimitReader(r, 0)
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			c.t.Fatal("incomplete request; add the case to http1Cases")
		}
		name, value, isField := strings.Cut(line, ":")
		if !isField {
			break
		}
		name = strings.ToLower(name)
		value = strings.TrimSpace(value)
		switch name {
		case "host":
			fields[0] = value
		case "connection":
		case "transfer-encoding":
			content = httputil.NewChunkedReader(r)
			defer r.Discard(len("\r\n")) //nolint:errcheck // the end of the trailers
		case "content-length":
			n, _ := strconv.ParseInt(value, 10, 64) // 0 if invalid
			content = io.LimitReader(r, n)
			fallthrough
		default:
			fields = append(fields, name+": "+value)
		}
	}
	text, err := io.ReadAll(content)
	if err != nil {
		c.t.Fatal(err)
	}
	return fields, string(text)
}

func (c *gatewayConn) Read(p []byte) (int, error) {
	if c.output.Len() == 0 && len(c.pending) > 0 {
		r := c.pending[0]()
		if r.Status >= 200 || r.Status == 0 {
			c.pending = c.pending[1:]
		}
		if r.Header("content-length") == "" && !c.lastIsHEAD && r.Status >= 200 && r.Status != 204 && r.Status != 304 {
			r.Headers = append(r.Headers, "Transfer-Encoding: chunked")
			if r.Body != "" {
				r.Body = fmt.Sprintf("%x\r\n%s\r\n", len(r.Body), r.Body)
			}
			if !r.Truncated {
				r.Body += "0\r\n\r\n"
			}
		}
		r.Line = fmt.Sprint("HTTP/1.1 ", r.Status)
		for i, f := range r.Headers {
			name, value, _ := strings.Cut(f, ":")
			r.Headers[i] = http.CanonicalHeaderKey(name) + ":" + value
		}
		c.output.Reset(r.String())
	}
	return c.output.Read(p)
}
