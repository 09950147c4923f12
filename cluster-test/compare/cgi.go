package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// cgiProtocols returns the directive prefixes of the protocols that send parameters instead of headers.
func cgiProtocols() []string { return []string{"fastcgi", "uwsgi", "scgi"} }

// cgiSamples returns the samples of one protocol's directives: those of the proxy_* directive of the same name, or
// their own.
func cgiSamples(protocol string) map[string][]string {
	own := map[string][]string{
		"param": {
			"OWN $uri", "EMPTY $arg_x", "SOMETIMES $arg_x if_not_empty", "HTTP_X_A own", `HTTP_COOKIE "" if_not_empty`, "HTTP_ACCEPT_ENCODING \"\"",
			"PATH_INFO $fastcgi_path_info", "SCRIPT_FILENAME $document_root$fastcgi_script_name", "LONG " + strings.Repeat("$request_uri", 30),
		},
		"index": {"index.php"}, "split_path_info": {`^(.+?\.php)(/.*)$`, "^(/[^/]*)(.*)$"}, "keep_conn": {"on", "off"}, "catch_stderr": {"notice", "fatal"},
		"modifier1": {"5", "30"}, "modifier2": {"7"},
		"next_upstream": {"error timeout", "off", "error http_404 http_503 non_idempotent", "http_500 http_403 invalid_header"},
		"pass_header":   {"Status", "X-Accel-Expires"}, "cache_use_stale": {"error timeout updating", "off"},
	}
	if protocol == "scgi" {
		own["request_buffering"] = []string{"on"} // otherwise nginx 1.22 sends the length of only the first part
	}
	all := map[string][]string{}
	proxy := samples()
	for _, d := range config.Directives() {
		name, ok := strings.CutPrefix(d.Name, protocol+"_")
		if !ok || d.State != config.Supported {
			continue
		}
		all[d.Name] = own[name]
		if own[name] == nil {
			all[d.Name] = proxy["proxy_"+name]
		}
	}
	return all
}

// newCGITrial generates a case whose locations use FastCGI, uwsgi or SCGI, with the parameter files of weir's packages.
func newCGITrial(number uint64) trial {
	r := rand.New(rand.NewPCG(number, 3))
	protocol := cgiProtocols()[number%3]
	all := cgiSamples(protocol)
	general := samples()
	for _, name := range []string{
		"rewrite", "set", "try_files", "error_page", "add_header", "expires",
		"gzip", "charset", "auth_request", "underscores_in_headers", "root",
	} {
		all[name] = general[name]
	}
	// weir also sets $proxy_host for these protocols, and $request_length differs between HTTP/2 and HTTP/3.
	all["add_header"] = slices.DeleteFunc(all["add_header"], func(s string) bool {
		return strings.Contains(s, "$proxy_host") || strings.Contains(s, "$request_length")
	})
	pass := protocol + "_pass "
	params := "include PARAMS/" + protocol + "_params;"
	for i, own := range all[protocol+"_param"] { // a block with parameters inherits none, and the server needs CONTENT_LENGTH
		all[protocol+"_param"][i] = own + "; " + strings.TrimSuffix(params, ";")
	}
	g := newGeneratorFor(r, all)
	variable := pass + "app;"
	if protocol == "fastcgi" { // with a variable in the others, nginx does not redirect "/a" to "/a/", and weir does
		variable = "set $to app; " + pass + "$to;"
	}
	g.contents = []string{
		pass + "app;",
		pass + "app;",
		pass + "app; " + params + protocol + "_param PATH_INFO $fastcgi_path_info;",
		pass + "two;",
		pass + "ORIGIN;",
		variable,
		"",
	}
	// A cache zone belongs to one protocol.
	g.http = slices.Concat(
		slices.DeleteFunc(g.http, func(b *block) bool { return strings.HasPrefix(b.text, "proxy_cache_path") }),
		fixed(params, protocol+"_temp_path TEMP;", protocol+"_cache_path TEMP/cache keys_zone=CACHE:1m;",
			protocol+"_cache_key $request_method$host$request_uri;"))
	if r.IntN(3) == 0 {
		g.http = append(g.http, &block{text: protocol + "_cache CACHE;"}, &block{text: protocol + "_cache_valid 200 302 1m;"})
	}
	t := trial{conf: g.config(), removed: map[*block]bool{}}
	for range 12 {
		q := newRequest(r)
		if r.IntN(3) == 0 {
			q.target = pick(r, []string{"/x.php/a/b", "/a/x.php/%C3%A4%20b?x=1", "/a/", "/b/x.php/", "/a/x.php/y.php/z"})
		}
		if !q.abort && len(q.response.chunks) > 1 && r.IntN(4) > 0 { // nginx buffers these protocols, so each further chunk costs chunkTimeout
			q.response.chunks = []string{strings.Join(q.response.chunks, "")}
		}
		if odd := pick(r, slices.Sorted(maps.Keys(oddHeaders()))); r.IntN(4) == 0 && !strings.HasPrefix(odd, "Status:") { // uwsgi_pass forwards Status
			q.response = newOddResponse(odd)
			q.abort = false
		}
		t.requests = append(t.requests, q)
	}
	return t
}

// cgiRequest is a request as the application sees it.
type cgiRequest struct {
	protocol string   // with the fields of its own header
	params   []string // NAME=value
	body     []byte
	keepConn bool
}

func (q *cgiRequest) param(name string) string {
	for _, p := range q.params {
		if value, ok := strings.CutPrefix(p, name+"="); ok {
			return value
		}
	}
	return ""
}

// describe formats q for comparison, without the values that identify the proxy or the connection.
func (q *cgiRequest) describe() string {
	lines := slices.Clone(q.params)
	for i, p := range lines {
		switch name, _, _ := strings.Cut(p, "="); name {
		case "REMOTE_PORT", "SERVER_ADDR", "SERVER_SOFTWARE":
			lines[i] = name
		case "HTTP_HOST": // weir normalizes it, as newer nginx does
			lines[i] = strings.Replace(p, "=A", "=a", 1)
		}
	}
	slices.Sort(lines)
	return fmt.Sprintf("%s\n%s\nbody: %s", q.protocol, strings.Join(lines, "\n"), abbreviate(string(q.body)))
}

// serveCGI serves a connection of FastCGI, uwsgi or SCGI. The first byte identifies the protocol.
func (o *origin) serveCGI(conn net.Conn, r *bufio.Reader, first byte) {
	for {
		var q cgiRequest
		var err error
		switch {
		case first == 1:
			err = q.readFastCGI(r)
		case first >= '0' && first <= '9':
			err = q.readSCGI(r)
		default:
			err = q.readUWSGI(r)
		}
		if q.protocol == "" {
			return
		}
		a, got := o.current()
		if !o.record(q.describe(), err, &a, got) || !o.respondCGI(conn, &q, a, got) || !q.keepConn {
			return
		}
	}
}

// FastCGI record types.
const (
	recordBeginRequest = 1
	recordEndRequest   = 3
	recordParams       = 4
	recordStdin        = 5
	recordStdout       = 6
	recordStderr       = 7
)

func readBytes(r io.Reader, n int) ([]byte, error) {
	b := make([]byte, n)
	n, err := io.ReadFull(r, b)
	return b[:n], err
}

func (q *cgiRequest) readFastCGI(r *bufio.Reader) error {
	for {
		header, err := readBytes(r, 8)
		if err != nil {
			return err
		}
		size := int(binary.BigEndian.Uint16(header[4:]))
		content, err := readBytes(r, size+int(header[6]))
		if err != nil {
			return err
		}
		content = content[:size]
		switch header[1] {
		case recordBeginRequest:
			q.protocol = fmt.Sprintf("FastCGI %x %x", header[2:4], content)
			q.keepConn = content[2]&1 != 0
		case recordParams:
			length := func() (n int) {
				if content[0] < 0x80 {
					n = int(content[0])
					content = content[1:]
				} else {
					n = int(binary.BigEndian.Uint32(content) &^ (1 << 31))
					content = content[4:]
				}
				return n
			}
			for len(content) > 0 {
				name := length()
				value := length()
				q.params = append(q.params, fmt.Sprintf("%s=%s", content[:name], content[name:name+value]))
				content = content[name+value:]
			}
		case recordStdin:
			q.body = append(q.body, content...)
			if size == 0 {
				return nil
			}
		}
	}
}

func (q *cgiRequest) readUWSGI(r *bufio.Reader) error {
	header, err := readBytes(r, 4)
	if err != nil {
		return err
	}
	q.protocol = fmt.Sprintf("uwsgi %d %d", header[0], header[3])
	block, err := readBytes(r, int(binary.LittleEndian.Uint16(header[1:])))
	if err != nil {
		return err
	}
	next := func() (s string) {
		if len(block) < 2 || 2+int(binary.LittleEndian.Uint16(block)) > len(block) {
			block = nil
			err = io.ErrUnexpectedEOF
			return ""
		}
		end := 2 + int(binary.LittleEndian.Uint16(block))
		s = string(block[2:end])
		block = block[end:]
		return s
	}
	for len(block) > 0 {
		q.params = append(q.params, next()+"="+next())
	}
	if err != nil {
		return err
	}
	return q.readBody(r)
}

func (q *cgiRequest) readSCGI(r *bufio.Reader) error {
	var size int
	if _, err := fmt.Fscanf(r, "%d:", &size); err != nil {
		return err
	}
	block, err := readBytes(r, size+1)
	text, ok := strings.CutSuffix(string(block), "\x00,")
	words := strings.Split(text, "\x00")
	q.protocol = "SCGI, first " + words[0]
	if !ok || len(words)%2 != 0 {
		return errors.Join(err, errors.New("invalid netstring"))
	}
	for pair := range slices.Chunk(words, 2) {
		q.params = append(q.params, pair[0]+"="+pair[1])
	}
	return q.readBody(r)
}

// readBody reads a body that has no framing.
func (q *cgiRequest) readBody(r *bufio.Reader) (err error) {
	size, _ := strconv.Atoi(q.param("CONTENT_LENGTH")) // 0 if empty
	q.body, err = readBytes(r, size)
	return err
}

// respondCGI sends a response chunk by chunk. Since these protocols have no chunked encoding, that framing selects the
// less usual forms instead: STDERR records and a split header for FastCGI, and an HTTP status line for the others.
func (o *origin) respondCGI(conn net.Conn, q *cgiRequest, a response, got chan struct{}) bool {
	fastcgi := strings.HasPrefix(q.protocol, "FastCGI")
	unusual := a.framing == "chunked"
	var err error
	write := func(kind byte, text string) {
		if !fastcgi {
			_, err = io.WriteString(conn, text)
			return
		}
		for first := true; first || text != ""; first = false {
			n := min(len(text), 30_001)
			_, err = conn.Write(slices.Concat([]byte{1, kind, 0, 1, byte(n >> 8), byte(n), byte(-n & 7), 0}, []byte(text[:n]), make([]byte, -n&7)))
			text = text[n:]
		}
	}
	header := fmt.Sprintf("Status: %d Told\r\n", a.status)
	switch {
	case unusual && !fastcgi:
		header = fmt.Sprintf("HTTP/1.1 %d Told\r\n", a.status)
	case a.framing == "close" && (a.status == 200 || a.status == 302): // implied
		header = ""
	case a.framing == "length":
		header += fmt.Sprintf("Content-Length: %d\r\n", len(strings.Join(a.chunks, "")))
	}
	header += strings.Join(slices.Concat(a.oddLines(), a.headers, []string{"X-Protocol: cgi", "\r\n"}), "\r\n")
	if unusual && fastcgi {
		write(recordStdout, header[:10])
		write(recordStderr, "a notice")
		header = header[10:]
	}
	write(recordStdout, header)
	for i, p := range a.chunks {
		if q.param("REQUEST_METHOD") == "HEAD" {
			break
		}
		if i > 0 && !o.awaitDelivery(conn, got) {
			return false
		}
		write(recordStdout, p)
		if err != nil {
			o.setFlag(&o.aborted, got)
			return false
		}
	}
	if fastcgi {
		write(recordEndRequest, string(make([]byte, 8)))
	}
	return err == nil
}
