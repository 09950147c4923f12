package main

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
)

// serveBackend starts a stream backend on a TCP and a UDP port; stop closes both. Backends are stateless, so both
// proxies can share them and hash them identically. The response to each line is the backend's name, connection details
// and the line.
func serveBackend(name, addr string, conf *tls.Config) (stop func(), err error) {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	packets, err := net.ListenPacket("udp", addr)
	if err != nil {
		ln.Close()
		return nil, err
	}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go serveLines(name, conn, conf)
		}
	}()
	go serveDatagrams(name, packets)
	return func() {
		ln.Close()
		packets.Close()
	}, nil
}

// bufferedConn is a connection whose first bytes have been peeked at.
type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// serveLines serves one connection, which may begin with a PROXY header and a TLS handshake. It closes after the line
// "quit" and sends "bye" after the client's FIN.
func serveLines(name string, conn net.Conn, conf *tls.Config) {
	defer func() { conn.Close() }()
	r := bufio.NewReader(conn)
	about := name + " from " + sourceOf(conn.RemoteAddr())
	if first, _ := r.Peek(1); string(first) == "P" {
		header, _ := r.ReadString('\n') // an error recurs on the next read
		about += " " + proxyHeaderSource(header)
	}
	if first, _ := r.Peek(1); string(first) == "\x16" {
		secure := tls.Server(bufferedConn{conn, r}, conf)
		if secure.Handshake() != nil {
			return
		}
		conn = secure
		r = bufio.NewReader(secure)
		about = about + " tls " + secure.ConnectionState().ServerName
	}
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			_, _ = io.WriteString(conn, "bye\n") // arrives only after a half-close
			return
		}
		if _, err := fmt.Fprintf(conn, "%s: %s", about, line); err != nil || line == "quit\n" {
			return
		}
	}
}

func serveDatagrams(name string, conn net.PacketConn) {
	buf := make([]byte, 64<<10)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		about := name + " from " + sourceOf(from)
		data := string(buf[:n])
		if header, rest, ok := strings.Cut(data, "\r\n"); ok {
			about = about + " " + proxyHeaderSource(header)
			data = rest
		}
		_, _ = conn.WriteTo([]byte(about+": "+data), from) // the client notices a loss
	}
}

// sourceOf returns the host of an address, which proxy_bind selects.
func sourceOf(addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String()) // always a TCP or UDP address
	return host
}

// proxyHeaderSource returns a PROXY header without the destination address and source port, which differ between the
// proxies.
func proxyHeaderSource(header string) string {
	if f := strings.Fields(header); len(f) == 6 {
		return strings.Join([]string{f[0], f[1], f[2], f[5]}, " ")
	}
	return fmt.Sprintf("%q", header)
}
