package main

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"time"
)

// sessionTimeout bounds every wait of a session. None is expected to time out.
const sessionTimeout = 10 * time.Second

// sessionEnd is how a TCP session ends.
type sessionEnd string

const (
	clientCloses     sessionEnd = "client closes"
	clientHalfCloses sessionEnd = "client half-closes"
	backendCloses    sessionEnd = "backend closes"
	staysOpen        sessionEnd = "stays open" // until the end of the case, for limit_conn, max_conns and least_conn
)

// session describes the behavior of one client.
type session struct {
	server  *streamServer
	client  string // source address, unique in the case; identifies the log line
	proxied string // the address in its PROXY header
	name    string // SNI
	alpn    []string
	version uint16 // maximum TLS version
	sizes   []int  // of its lines or datagrams
	end     sessionEnd
}

func newSession(r *rand.Rand, index int, server *streamServer) *session {
	s := &session{
		server: server, client: fmt.Sprint("127.0.1.", index+1), proxied: fmt.Sprint("192.0.2.", r.IntN(256)),
		name:    pick(r, []string{"", "a.test", "A.Test", "x.b.test", "c.example", "other.test"}),
		alpn:    pick(r, [][]string{nil, nil, {"two", "one"}, {"one"}}),
		version: pick(r, []uint16{tls.VersionTLS12, tls.VersionTLS13}),
		end:     pick(r, []sessionEnd{clientCloses, clientHalfCloses, backendCloses, staysOpen}),
	}
	count := 1 + r.IntN(2)
	sizes := []int{0, 5, 1000, 17000, 70000}
	if server.udp {
		count = server.datagrams
		sizes = sizes[:3]
	}
	for range count {
		s.sizes = append(s.sizes, pick(r, sizes))
	}
	return s
}

func (s *session) String() string {
	return fmt.Sprintf("%s to LISTEN%d: PROXY %s, SNI %q, ALPN %q, %s, sizes %v, %s",
		s.client, s.server.index, s.proxied, s.name, s.alpn, tls.VersionName(s.version), s.sizes, s.end)
}

// payload returns a line of size bytes plus a newline.
func payload(size int) string { return strings.Repeat("0123456789", size/10+1)[:size] + "\n" }

// digest shortens text, adding a checksum of all of it.
func digest(text string) string {
	if len(text) <= 200 {
		return text
	}
	return fmt.Sprintf("%s… %d bytes, CRC %08x\n", text[:100], len(text), crc32.ChecksumIEEE([]byte(text)))
}

// runTCP runs a session and returns what the client received, and the connection if the session stays open.
func (s *session) runTCP(addr string) (seen string, open net.Conn) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(s.client)}, Timeout: sessionTimeout}
	raw, err := dialer.Dial("tcp", addr)
	if err != nil {
		return err.Error(), nil
	}
	_ = raw.SetDeadline(time.Now().Add(sessionTimeout)) // fails only on a closed connection
	var out strings.Builder
	if err := s.runExchanges(raw, &out); err != nil {
		// Whether a refused client sees a FIN or a reset depends on whether its bytes had arrived.
		fmt.Fprintf(&out, "closed, timeout %v", errors.Is(err, os.ErrDeadlineExceeded))
	} else if s.end == staysOpen {
		return out.String(), raw
	}
	raw.Close()
	return out.String(), nil
}

// runExchanges runs the session and writes what it receives to out. It returns an error if the other side closed the
// connection.
func (s *session) runExchanges(raw net.Conn, out io.Writer) error {
	if s.server.proxyProtocol {
		if _, err := fmt.Fprintf(raw, "PROXY TCP4 %s 198.51.100.1 40000 443\r\n", s.proxied); err != nil {
			return err
		}
	}
	conn := raw
	if s.server.tls || s.server.preread {
		secure := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, ServerName: s.name, NextProtos: s.alpn, MaxVersion: s.version})
		if err := secure.Handshake(); err != nil {
			return err
		}
		state := secure.ConnectionState()
		fmt.Fprintf(out, "%s %q\n", tls.VersionName(state.Version), state.NegotiatedProtocol)
		conn = secure
	}
	r := bufio.NewReader(conn)
	exchange := func(line string) error {
		if _, err := io.WriteString(conn, line); err != nil {
			return err
		}
		got, err := r.ReadString('\n')
		fmt.Fprint(out, digest(got))
		return err
	}
	var err error
	if s.server.returns {
		return drain(r, out)
	}
	for _, size := range s.sizes {
		if err := exchange(payload(size)); err != nil {
			return err
		}
	}
	switch s.end {
	case clientHalfCloses: // with TLS, a FIN without close_notify
		err = raw.(*net.TCPConn).CloseWrite()
	case backendCloses:
		err = exchange("quit\n")
	default:
		return nil
	}
	if err != nil {
		return err
	}
	return drain(r, out)
}

// drain copies the rest of r to out and returns the error that ended it.
func drain(r io.Reader, out io.Writer) error {
	if _, err := io.Copy(out, r); err != nil {
		return err
	}
	return io.EOF
}

// runUDP sends the session's datagrams and returns the responses. refused reports whether the proxy has logged that none will come.
func (s *session) runUDP(addr string, refused func() bool) string {
	dialer := net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(s.client)}}
	conn, err := dialer.Dial("udp", addr)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	var out strings.Builder
	buf := make([]byte, 64<<10)
	end := time.Now().Add(sessionTimeout)
	for _, size := range s.sizes {
		if _, err := io.WriteString(conn, payload(size)); err != nil {
			return out.String() + err.Error()
		}
		for {
			_ = conn.SetReadDeadline(time.Now().Add(2 * time.Millisecond)) // fails only on a closed connection
			if n, err := conn.Read(buf); err == nil {
				out.WriteString(digest(string(buf[:n])))
				break
			}
			if refused() || time.Now().After(end) {
				return out.String() + "no response"
			}
		}
	}
	return out.String()
}
