package scenarios

import (
	"crypto/tls"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/http2"
)

const (
	requestPrefix = "GET / HTTP/1.1\r\nHost: a\r\n"
	dripInterval  = 100 * time.Millisecond
)

// clientOverloads returns the overloads caused by clients.
func clientOverloads() []overload {
	return []overload{
		{name: "endless request headers", peers: 1000, client: func(p *abusiveClient) {
			p.drip(p.plain, requestPrefix, dripInterval, func(int) string { return "a: b\r\n" })
		}},
		{name: "endless request headers near the size limit", peers: 500, client: func(p *abusiveClient) {
			p.drip(p.plain, requestPrefix+strings.Repeat("a: "+strings.Repeat("b", 7000)+"\r\n", 4), dripInterval, func(i int) string { return "c" })
		}},
		{name: "large request headers", peers: 50, client: func(p *abusiveClient) {
			p.exchange(p.plain, requestPrefix+strings.Repeat("a: "+strings.Repeat("b", 7000)+"\r\n", 4)+"\r\n")
		}},
		{name: "endless request bodies", peers: 1000, client: func(p *abusiveClient) {
			p.drip(p.plain, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\n", dripInterval, func(int) string { return "x" })
		}},
		{name: "chunked bodies of single bytes", peers: 100, client: func(p *abusiveClient) {
			p.drip(p.plain, "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n", dripInterval/10, func(int) string { return "1\r\nx\r\n" })
		}},
		{name: "silent connections", peers: 3000, client: func(p *abusiveClient) { p.hold(p.plain, "") }},
		{name: "new connections", peers: 20, client: func(p *abusiveClient) {
			for range 10 {
				p.exchange(p.plain, requestPrefix+"Connection: close\r\n\r\n")
			}
		}},
		{name: "TLS handshakes", peers: 10, client: func(p *abusiveClient) {
			if conn := p.dial(p.secure); conn != nil {
				tls.Client(conn, &tls.Config{InsecureSkipVerify: true}).Handshake() //nolint:errcheck // at the end it fails
				conn.Close()
			}
		}},
		{name: "incomplete TLS handshakes", peers: 500, client: func(p *abusiveClient) {
			if conn := p.dial(p.secure); conn != nil {
				defer conn.Close()
				io.WriteString(conn, "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03") //nolint:errcheck // likewise
				p.sleep(time.Duration(p.number) * 10 * time.Millisecond)
			}
		}},
		{name: "clients that never read", peers: 200, client: func(p *abusiveClient) {
			p.drip(p.plain, "GET /large HTTP/1.1\r\nHost: a\r\n\r\n", time.Hour, nil)
		}},
		{name: "clients that read slowly", peers: 200, client: func(p *abusiveClient) {
			conn := p.dial(p.plain)
			if conn == nil {
				return
			}
			defer conn.Close()
			io.WriteString(conn, "GET /large HTTP/1.1\r\nHost: a\r\n\r\n") //nolint:errcheck // likewise
			for b := make([]byte, 100); p.sleep(dripInterval); {
				if _, err := conn.Read(b); err != nil {
					return
				}
			}
		}},
		{name: "pipelined requests whose responses are never read", peers: 50, client: func(p *abusiveClient) {
			p.drip(p.plain, "", dripInterval/20, func(int) string { return strings.Repeat(requestPrefix+"\r\n", 20) })
		}},
	}
}

// http2Overloads returns the overloads caused by HTTP/2 frame floods.
func http2Overloads() []overload {
	all := []overload{
		http2Overload("resets", func(i uint32) string {
			return h2Request(2*i+1) + string(http2.AppendRSTStream(nil, 2*i+1, http2.Cancel))
		}),
		http2Overload("settings", func(uint32) string { return h2Frame(http2.FrameSettings, 0, 0, "\x00\x04\x00\x00\x00\x01") }),
		http2Overload("continuations", func(i uint32) string {
			if i == 0 {
				return h2Frame(http2.FrameHeaders, 0, 1, "\x82\x86\x84")
			}
			return h2Frame(http2.FrameContinuation, 0, 1, "\x00\x01a\x01b")
		}),
		http2Overload("empty frames", func(i uint32) string {
			if i == 0 {
				return h2Frame(http2.FrameHeaders, http2.FlagEndHeaders, 1, "\x83\x86\x84\x01\x01a")
			}
			return h2Frame(http2.FrameData, 0, 1, "")
		}),
		http2Overload("window updates", func(uint32) string { return string(http2.AppendWindowUpdate(nil, 0, 1)) }),
		http2Overload("pings", func(uint32) string { return h2Frame(http2.FramePing, 0, 0, "12345678") }),
		http2Overload("streams that are never read", func(i uint32) string {
			switch {
			case i == 0:
				return h2Frame(http2.FrameSettings, 0, 0, "\x00\x04\x00\x00\x00\x00")
			case i <= 5:
				return h2Frame(http2.FrameHeaders, http2.FlagEndHeaders|http2.FlagEndStream, 2*i-1, "\x82\x86\x04\x06/large\x01\x01a")
			}
			return ""
		}),
	}
	all[len(all)-1].measurePeers = 400
	return all
}

func h2Frame(kind http2.FrameType, flags uint8, stream uint32, payload string) string {
	return string(http2.AppendFrameHeader(nil, http2.FrameHeader{Length: len(payload), Type: kind, Flags: flags, Stream: stream})) + payload
}

func h2Request(stream uint32) string {
	return h2Frame(http2.FrameHeaders, http2.FlagEndHeaders|http2.FlagEndStream, stream, "\x82\x86\x84\x01\x01a")
}

// http2Overload returns an overload that sends frames continuously until the connection closes.
func http2Overload(name string, chunk func(i uint32) string) overload {
	return overload{name: "HTTP2 " + name, peers: 20, client: func(p *abusiveClient) {
		conn := p.dial(p.h2c)
		if conn == nil {
			return
		}
		defer conn.Close()
		go io.Copy(io.Discard, conn)                                                                    //nolint:errcheck // it ends with the connection
		io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+h2Frame(http2.FrameSettings, 0, 0, "")) //nolint:errcheck // the next write tells
		for i := uint32(0); p.sleep(dripInterval / 5); {
			var some strings.Builder
			for range 10 {
				some.WriteString(chunk(i))
				i++
			}
			if _, err := io.WriteString(conn, some.String()); err != nil {
				return
			}
		}
	}}
}

// exchange sends text and reads the response, for at most a second.
func (p *abusiveClient) exchange(addr, text string) {
	conn := p.dial(addr)
	if conn == nil {
		return
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprint(conn, text)
	conn.Read(make([]byte, 4096)) //nolint:errcheck // it may have been refused
}
