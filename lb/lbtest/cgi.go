package lbtest

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
)

// This file is the application's side of FastCGI, uwsgi and SCGI. It shares no code with weir's codecs.

// CGIProtocols returns the directive prefixes of the CGI protocols.
func CGIProtocols() []string { return []string{"fastcgi", "uwsgi", "scgi"} }

// StartCGIBackend is like StartBackend for one of CGIProtocols. A call's RawHeader has a line "NAME=value" for each
// parameter.
func StartCGIBackend(tb testing.TB, protocol string, handler func(*Call)) *Backend {
	tb.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	return serveBackend(tb, ln, protocol, handler)
}

// Param returns the values of a parameter, joined by "|".
func (c *Call) Param(name string) string {
	var values []string
	for line := range strings.Lines(c.RawHeader) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			values = append(values, strings.TrimSuffix(value, "\n"))
		}
	}
	return strings.Join(values, "|")
}

// Print sends a part of the application's output.
func (c *Call) Print(text string) {
	if c.backend.protocol != "fastcgi" {
		c.Send(text)
		return
	}
	for len(text) > 0 {
		n := min(len(text), 65535)
		c.Send(FastCGIRecord(6, text[:n]))
		text = text[n:]
	}
}

// Exit sends the rest of the output and ends the request.
func (c *Call) Exit(text string) {
	c.Print(text)
	if c.backend.protocol == "fastcgi" {
		c.Send(FastCGIRecord(6, "") + FastCGIEnd)
	}
	if !c.KeepConn {
		c.Close()
	}
}

// FastCGIEnd is the END_REQUEST record.
const FastCGIEnd = "\x01\x03\x00\x01\x00\x08\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00"

// FastCGIRecord returns a record with 3 bytes of padding. Type 6 is STDOUT and 7 is STDERR.
func FastCGIRecord(recordType byte, content string) string {
	return string([]byte{1, recordType, 0, 1, byte(len(content) >> 8), byte(len(content)), 3, 0}) + content + "PAD"
}

// readCGI reads one request. It returns false if the request is incomplete.
func (c *Call) readCGI() bool {
	var pairs []string
	var ok bool
	switch c.backend.protocol {
	case "fastcgi":
		pairs, ok = c.readFastCGI()
	case "uwsgi":
		pairs, ok = c.readUWSGI()
	default:
		pairs, ok = c.readSCGI()
	}
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		c.RawHeader += pairs[0] + "=" + pairs[1] + "\n"
	}
	c.Method = c.Param("REQUEST_METHOD")
	c.Target = c.Param("REQUEST_URI")
	if ok && c.backend.protocol != "fastcgi" {
		first, _, _ := strings.Cut(c.Param("CONTENT_LENGTH"), "|")
		n, _ := strconv.Atoi(first)
		c.Body, ok = readString(c.r, n)
	}
	if ok {
		c.backend.mu.Lock()
		defer c.backend.mu.Unlock()
		c.backend.calls = append(c.backend.calls, c.Method+" "+c.Target)
	}
	return ok
}

func readString(r *bufio.Reader, n int) (string, bool) {
	buf := make([]byte, n)
	_, err := io.ReadFull(r, buf)
	return string(buf), err == nil
}

func (c *Call) readFastCGI() (pairs []string, ok bool) {
	var streams [256][]byte // by record type
	for {
		h, ok := readString(c.r, 8)
		n := int(h[4])<<8 | int(h[5])
		content, complete := readString(c.r, n+int(h[6]))
		if !ok || !complete || h[0] != 1 || h[2:4] != "\x00\x01" {
			return nil, false
		}
		streams[h[1]] = append(streams[h[1]], content[:n]...)
		if h[1] == 5 && n == 0 {
			break
		}
	}
	c.KeepConn = streams[1][2] == 1
	c.Body = string(streams[5])
	for p := streams[4]; len(p) > 0; {
		var n [2]int
		for i := range n {
			if p[0] < 128 {
				n[i] = int(p[0])
				p = p[1:]
			} else {
				n[i] = int(binary.BigEndian.Uint32(p) &^ (1 << 31))
				p = p[4:]
			}
		}
		pairs = append(pairs, string(p[:n[0]]), string(p[n[0]:n[0]+n[1]]))
		p = p[n[0]+n[1]:]
	}
	return pairs, true
}

func (c *Call) readUWSGI() (pairs []string, ok bool) {
	h, ok := readString(c.r, 4)
	p, complete := readString(c.r, int(h[1])|int(h[2])<<8)
	c.Modifiers = [2]byte{h[0], h[3]}
	for complete && len(p) > 0 {
		n := 2 + (int(p[0]) | int(p[1])<<8)
		pairs = append(pairs, p[2:n])
		p = p[n:]
	}
	return pairs, ok && complete
}

func (c *Call) readSCGI() (pairs []string, ok bool) {
	prefix, err := c.r.ReadString(':')
	n, _ := strconv.Atoi(strings.TrimSuffix(prefix, ":"))
	p, ok := readString(c.r, n+1)
	return strings.Split(p[:n], "\x00"), err == nil && ok && p[n] == ','
}
