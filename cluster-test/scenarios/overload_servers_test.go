package scenarios

import (
	"io"
	"net"
	"strings"
	"time"
)

// serverOverloads returns the overloads caused by backends. Their clients wait, while clients of other backends must
// not. Where a request can be retried elsewhere, one backend of the shared upstream misbehaves too.
func serverOverloads() []overload {
	const head = "HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n"
	all := []overload{
		{name: "stall before the headers", server: respondThen("", stall), shared: true},
		{name: "stall in the headers", server: respondThen("HTTP/1.1 200 OK\r\nContent-", stall), shared: true},
		{name: "stall in the body", server: respondThen(head+strings.Repeat("x", 1000), stall)},
		{name: "endless response headers", server: respondThen("HTTP/1.1 200 OK\r\n", drip("a: b\r\n"))},
		{name: "endless response bodies", server: respondThen(head, drip("x"))},
		{name: "reset", server: respondThen("", reset), shared: true},
		{name: "reset in the headers", server: respondThen("HTTP/1.1 200 OK\r\nContent-", reset), shared: true},
		{name: "reset in the body", server: respondThen(head, reset)},
		{name: "invalid response", server: respondThen(strings.Repeat("\x00rubbish\xff\r\n", 100), stall)},
		{name: "accept and close", server: func(conn net.Conn) { conn.Close() }, shared: true},
		{name: "never accept", shared: true},
	}
	for i := range all {
		all[i].name = "servers: " + all[i].name
		all[i].peers = 100
		all[i].client = func(p *abusiveClient) { p.exchange(p.plain, "GET /rude HTTP/1.1\r\nHost: a\r\n\r\n") }
	}
	return all
}

// respondThen returns a backend handler that reads a request, sends text and then calls then.
func respondThen(text string, then func(net.Conn)) func(net.Conn) {
	return func(conn net.Conn) {
		defer conn.Close()
		if _, err := conn.Read(make([]byte, 4096)); err == nil {
			io.WriteString(conn, text) //nolint:errcheck // what follows tells
			then(conn)
		}
	}
}

func stall(conn net.Conn) { io.Copy(io.Discard, conn) } //nolint:errcheck // until the other side ends it

func reset(conn net.Conn) { conn.(*net.TCPConn).SetLinger(0) } //nolint:errcheck // it is a socket

func drip(chunk string) func(net.Conn) {
	return func(conn net.Conn) {
		tick := time.NewTicker(dripInterval / 10)
		defer tick.Stop()
		for range tick.C {
			if _, err := io.WriteString(conn, chunk); err != nil {
				return
			}
		}
	}
}
