package apiport

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxConns limits the connections that have shown a valid token, and separately those that have not.
	maxConns = 256
	// stallTimeout is how long a client may stop sending a body or reading a response.
	stallTimeout = 30 * time.Second
)

type connContextKey struct{}

func ipOf(addr net.Addr) netip.Addr { return addr.(*net.TCPAddr).AddrPort().Addr().Unmap() }

// limitedListener adds each connection to the connLimiter of a server.
type limitedListener struct {
	net.Listener
	server *Server
}

// Accept implements net.Listener.
func (l limitedListener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{tcpConn: accepted.(tcpConn), server: l.server}
	network := ipOf(c.RemoteAddr()).WithZone("")
	if network.Is6() { // one client usually has a whole /64
		network = netip.PrefixFrom(network, 64).Masked().Addr()
	}
	c.setOwner(owner{name: network.String()})
	return c, nil
}

// tcpConn is the part of *net.TCPConn that the server uses.
type tcpConn interface {
	net.Conn
	CloseWrite() error
}

// conn is a client's connection, below TLS.
type conn struct {
	tcpConn
	server      *Server
	owner       owner // guarded by connLimiter.mu
	hasRead     bool
	isStreaming atomic.Bool // the response is an event stream, which would not end by itself
}

// owner is whom a connection counts against: a token, or else the client's network.
type owner struct {
	name    string
	isToken bool
}

func (c *conn) setOwner(o owner) {
	if evicted := c.server.conns.assign(c, o); evicted != nil {
		_ = evicted.tcpConn.Close()
		c.server.logRejection(evicted.RemoteAddr().String(), "too many connections")
	}
}

var errPlainHTTP = errors.New("plain HTTP request")

// Read implements net.Conn. It responds to plain HTTP, which net/http does only for some methods.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.tcpConn.Read(p)
	isFirst := !c.hasRead && n > 0
	if !isFirst {
		return n, err
	}
	c.hasRead = true
	if p[0] < 'A' || p[0] > 'Z' {
		return n, err
	}
	c.server.logRejection(c.RemoteAddr().String(), errPlainHTTP.Error())
	const body = `{"error":{"code":"BadRequest","text":"this port of weir needs TLS; use https:// in the URL, ` +
		`and revoke any token that was sent without it"}}` + "\n"
	_, _ = io.WriteString(c.tcpConn, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/json\r\n"+
		"Content-Length: "+strconv.Itoa(len(body))+"\r\n\r\n"+body)
	// Closing with unread data would reset the connection, and the client could lose the response.
	_ = c.CloseWrite()
	_, _ = io.CopyN(io.Discard, c.tcpConn, maxHeaderBytes)
	return 0, errPlainHTTP
}

// Write implements net.Conn. It fails if the client stops reading.
func (c *conn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
		return 0, err
	}
	return c.tcpConn.Write(p)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.server.conns.remove(c)
	return c.tcpConn.Close()
}

// connLimiter tracks the open connections. At a limit it evicts one rather than refuse the new one, so that no client can
// lock out the others.
type connLimiter struct {
	mu    sync.Mutex
	conns []*conn // oldest first
}

// assign adds c or changes its owner. If that exceeds a limit, it removes and returns the oldest connection of the owner
// that has the most.
func (l *connLimiter) assign(c *conn, o owner) (evicted *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.owner == (owner{}) {
		l.conns = append(l.conns, c)
	}
	c.owner = o
	counts := map[owner]int{}
	total := 0
	for _, other := range l.conns {
		if other.owner.isToken == o.isToken {
			counts[other.owner]++
			total++
		}
	}
	if total <= maxConns {
		return nil
	}
	evicted = slices.MaxFunc(l.conns, func(a, b *conn) int { return counts[a.owner] - counts[b.owner] })
	l.conns = slices.DeleteFunc(l.conns, func(other *conn) bool { return other == evicted })
	return evicted
}

func (l *connLimiter) remove(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = slices.DeleteFunc(l.conns, func(other *conn) bool { return other == c })
}

func (l *connLimiter) list() []*conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.conns)
}

func (l *connLimiter) closeIf(match func(*conn) bool) {
	for _, c := range l.list() {
		if match(c) {
			_ = c.Close()
		}
	}
}
