package consensus

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
)

// streamMux routes connections from Options.RaftStreams, which outlives Raft restarts, to the current Raft instance.
type streamMux struct {
	stream      StreamTransport
	consensus   *Consensus
	remoteID    func(net.Conn) state.NodeID // see Options.RemoteNodeID
	mu          sync.Mutex
	activeLayer *streamLayer // if nil, new connections are closed
	acceptWG    sync.WaitGroup
}

func newStreamMux(c *Consensus) *streamMux {
	m := &streamMux{stream: c.opts.RaftStreams, consensus: c, remoteID: c.opts.RemoteNodeID}
	m.acceptWG.Go(func() { c.opts.Tasks.Loop(c.ctx.Done(), "Raft listener", m.acceptLoop) })
	return m
}

func (m *streamMux) acceptLoop() {
	for {
		c, err := m.stream.Accept()
		if err != nil {
			return // Accept fails when the transport is closed, so end the loop
		}
		m.mu.Lock()
		layer := m.activeLayer
		m.mu.Unlock()
		if layer == nil || !m.isFromSameEpoch(c) || !layer.deliver(c) {
			_ = c.Close() // no Raft instance can take the connection; the remote node will redial
		}
	}
}

func (m *streamMux) isFromSameEpoch(c net.Conn) bool {
	return m.remoteID == nil || m.consensus.acceptsRaftFrom(m.remoteID(c))
}

func (m *streamMux) close() {
	_ = m.stream.Close() // nothing can be done about an error from Close
	m.acceptWG.Wait()
}

// newLayer returns the raft.StreamLayer for a new Raft instance. It receives all further inbound connections.
func (m *streamMux) newLayer(addr string) *streamLayer {
	l := &streamLayer{mux: m, addr: raftAddr(addr), acceptCh: make(chan net.Conn), closed: make(chan struct{}), conns: map[*trackedConn]struct{}{}}
	m.mu.Lock()
	m.activeLayer = l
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
	mux               *streamMux
	addr              raftAddr
	acceptCh          chan net.Conn
	closed            chan struct{}
	mu                sync.Mutex
	conns             map[*trackedConn]struct{} // nil after Close
	inboundConnClosed eventNotifier             // notified when an inbound connection closes
}

// trackedConn is a connection that its streamLayer closes on shutdown.
type trackedConn struct {
	net.Conn
	layer   *streamLayer
	inbound bool
}

// dialedConn is an outbound connection. If it ends without a response, the other node may have refused it because of its epoch.
type dialedConn struct {
	net.Conn
	to        state.NodeID
	onRefused func() // nil after the first Read
}

// Read implements net.Conn.
func (c *dialedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n == 0 && c.onRefused != nil {
		c.onRefused()
	}
	c.onRefused = nil
	return n, err
}

// Close closes the connection.
func (c *trackedConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.conns, c)
	c.layer.mu.Unlock()
	if c.inbound {
		c.layer.inboundConnClosed.notify()
	}
	return c.Conn.Close()
}

func (l *streamLayer) track(c net.Conn, accepted bool) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns == nil {
		_ = c.Close() // the connection was never used
		return nil, net.ErrClosed
	}
	tracked := &trackedConn{c, l, accepted}
	l.conns[tracked] = struct{}{}
	return tracked, nil
}

// deliver passes a connection to Accept. It returns false if the layer is closed.
func (l *streamLayer) deliver(c net.Conn) bool {
	select {
	case l.acceptCh <- c:
		return true
	case <-l.closed:
		return false
	}
}

// Accept implements net.Listener.
func (l *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-l.acceptCh:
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
	go func() { // a dial that hangs must not outlive this Raft instance
		select {
		case <-l.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	id, addr, _ := strings.Cut(string(to), "@")
	addr = l.mux.consensus.resolveAddr(state.NodeID(id), addr)
	if err := l.mux.consensus.checkEpochBeforeDial(ctx, state.NodeID(id), addr); err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	c, err := l.mux.stream.Dial(ctx, addr)
	if err == nil {
		err = l.mux.verifyRemoteID(c, state.NodeID(id))
		if err != nil {
			_ = c.Close() // the connection was never used
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	return l.track(&dialedConn{Conn: c, to: state.NodeID(id), onRefused: func() { l.mux.consensus.fence.greetSoon(state.NodeID(id)) }}, false)
}

// Close closes the layer and its connections.
func (l *streamLayer) Close() error {
	l.mux.mu.Lock()
	if l.mux.activeLayer == l {
		l.mux.activeLayer = nil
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
	var all task.Group
	for c := range conns { // in parallel: closing can block for seconds if the remote node does not read
		all.Go(func() { _ = c.Conn.Close() }) // nothing reads from the connection any more
	}
	all.Wait()
	return nil
}
