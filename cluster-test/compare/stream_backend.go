package main

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
)

// serveBackend starts a stream backend on a TCP and a UDP port; stop closes both. It has no state, so that both proxies can use
// the same ones and hash them alike. It answers each line with its name, what it knows of the connection, and the line.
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
			go answerLines(name, conn, conf)
		}
	}()
	go answerDatagrams(name, packets)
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

// answerLines serves one connection, which may begin with a PROXY header and a TLS handshake. It closes after the line "quit",
// and says "bye" after the client's FIN.
func answerLines(name string, conn net.Conn, conf *tls.Config) {
	defer func() { conn.Close() }()
	r := bufio.NewReader(conn)
	about := name + " from " + sourceOf(conn.RemoteAddr())
	if first, _ := r.Peek(1); string(first) == "P" {
		header, _ := r.ReadString('\n') // an error comes again below
		about += " " + proxyHeaderSource(header)
	}
	if first, _ := r.Peek(1); string(first) == "\x16" {
		secure := tls.Server(bufferedConn{conn, r}, conf)
		if secure.Handshake() != nil {
			return
		}
		conn, r, about = secure, bufio.NewReader(secure), about+" tls "+secure.ConnectionState().ServerName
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

func answerDatagrams(name string, conn net.PacketConn) {
	buf := make([]byte, 64<<10)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		about, data := name+" from "+sourceOf(from), string(buf[:n])
		if header, rest, ok := strings.Cut(data, "\r\n"); ok {
			about, data = about+" "+proxyHeaderSource(header), rest
		}
		_, _ = conn.WriteTo([]byte(about+": "+data), from) // the client notices a loss
	}
}

// sourceOf returns the host of an address, which proxy_bind selects.
func sourceOf(addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String()) // it is one of TCP or UDP
	return host
}

// proxyHeaderSource returns what of a PROXY header is the same for both proxies: all but the destination address and the source port.
func proxyHeaderSource(header string) string {
	if f := strings.Fields(header); len(f) == 6 {
		return strings.Join([]string{f[0], f[1], f[2], f[5]}, " ")
	}
	return fmt.Sprintf("%q", header)
}
