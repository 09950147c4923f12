package consensus

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// streamMux routes the connections of the long-lived Stream to the current Raft instance.
type streamMux struct {
	stream      Stream
	resolveAddr func(id NodeID, addr string) string // returns a node's current address
	remoteID    func(net.Conn) NodeID               // see Options.RemoteID
	mu          sync.Mutex
	layer       *streamLayer // if nil, new connections are closed
	done        sync.WaitGroup
}

func newStreamMux(c *Consensus) *streamMux {
	m := &streamMux{stream: c.o.Stream, resolveAddr: c.resolveAddr, remoteID: c.o.RemoteID}
	m.done.Go(m.acceptLoop)
	return m
}

func (m *streamMux) acceptLoop() {
	for {
		c, err := m.stream.Accept()
		if err != nil {
			return // the stream is closed
		}
		m.mu.Lock()
		layer := m.layer
		m.mu.Unlock()
		if layer == nil || !layer.deliver(c) {
			_ = c.Close() // the remote node will redial
		}
	}
}

func (m *streamMux) close() {
	_ = m.stream.Close() // an error is not actionable
	m.done.Wait()
}

// newLayer returns the layer for a new instance, which receives all further connections.
func (m *streamMux) newLayer(addr string) *streamLayer {
	l := &streamLayer{mux: m, addr: raftAddr(addr), accepted: make(chan net.Conn), closed: make(chan struct{}), conns: map[*layerConn]struct{}{}}
	m.mu.Lock()
	m.layer = l
	m.mu.Unlock()
	return l
}

// raftAddr is this node's advertised address.
type raftAddr string

func (raftAddr) Network() string  { return "tcp" }
func (a raftAddr) String() string { return string(a) }

// streamLayer is the raft.StreamLayer of one instance. Closing it closes its connections, so that other nodes notice
// that the instance has stopped.
type streamLayer struct {
	mux           *streamMux
	addr          raftAddr
	accepted      chan net.Conn
	closed        chan struct{}
	mu            sync.Mutex
	conns         map[*layerConn]struct{} // nil when closed
	inboundClosed broadcast               // notified when an inbound connection closes
}

// layerConn is a connection tracked by its layer.
type layerConn struct {
	net.Conn
	layer    *streamLayer
	accepted bool
}

// Close closes the connection.
func (c *layerConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.conns, c)
	c.layer.mu.Unlock()
	if c.accepted {
		c.layer.inboundClosed.notify()
	}
	return c.Conn.Close()
}

func (l *streamLayer) track(c net.Conn, accepted bool) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns == nil {
		_ = c.Close() // never used
		return nil, net.ErrClosed
	}
	tracked := &layerConn{c, l, accepted}
	l.conns[tracked] = struct{}{}
	return tracked, nil
}

// deliver passes a connection to Accept. It returns false if the layer is closed.
func (l *streamLayer) deliver(c net.Conn) bool {
	select {
	case l.accepted <- c:
		return true
	case <-l.closed:
		return false
	}
}

// Accept implements net.Listener.
func (l *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return l.track(c, true)
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Addr returns this node's advertised address.
func (l *streamLayer) Addr() net.Addr { return l.addr }

// Dial implements raft.StreamLayer. The address comes from dialTarget.
func (l *streamLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	go func() { // a dial that hangs must not outlive the instance
		select {
		case <-l.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	id, addr := splitDialTarget(to)
	c, err := l.mux.stream.Dial(ctx, l.mux.resolveAddr(id, addr))
	if err == nil {
		if err = l.mux.verifyRemoteID(c, id); err != nil {
			_ = c.Close() // never used
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	return l.track(c, false)
}

// Close closes the layer and its connections.
func (l *streamLayer) Close() error {
	l.mux.mu.Lock()
	if l.mux.layer == l {
		l.mux.layer = nil
	}
	l.mux.mu.Unlock()
	l.mu.Lock()
	conns := l.conns
	l.conns = nil
	l.mu.Unlock()
	if conns == nil {
		return nil
	}
	close(l.closed)
	var all sync.WaitGroup
	for c := range conns { // in parallel: closing can block for seconds if the remote node does not read
		all.Go(func() { _ = c.Conn.Close() }) // no reader is left
	}
	all.Wait()
	return nil
}
