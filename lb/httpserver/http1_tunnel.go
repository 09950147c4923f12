package httpserver

import (
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/wire"
)

// http1Tunnel is a client connection that has switched protocols.
type http1Tunnel struct {
	x     *http1Exchange
	relay *wire.Relay // relay and onEnd are the arguments of DeferToRelay
	onEnd func()
}

// ReadLoop implements request.Tunnel.
func (t *http1Tunnel) ReadLoop(handle func(p []byte) error, deadline func() (until int64)) error {
	x := t.x
	if first := x.in[x.readPos:x.inputEnd]; len(first) > 0 {
		x.readPos = x.inputEnd
		if err := handle(first); err != nil {
			return err
		}
	}
	return x.c.ReadLoop(handle, deadline)
}

// prepareRelay gives relay the client's socket and adds it to a relay pool. It reports false if the data must pass through ReadLoop and Write.
func (t *http1Tunnel) prepareRelay(relay *wire.Relay) bool {
	x := t.x
	pool, err := x.c.front.clients.RelayPool()
	if err != nil {
		return false // out of file descriptors; the tunnel also works without the shared relay pool
	}
	relay.SetClient(&x.c.Stream, x.in[x.readPos:x.inputEnd])
	x.readPos = x.inputEnd
	pool.Add(relay)
	return true
}

// Write implements request.Tunnel.
func (t *http1Tunnel) Write(p []byte) (int, error) { return t.x.c.Stream.Write(p) }

// Interrupt implements request.Tunnel.
func (t *http1Tunnel) Interrupt() { t.x.c.Interrupt() }

// CloseWrite implements request.DuplexTunnel.
func (t *http1Tunnel) CloseWrite() error { return t.x.c.CloseWrite() }

// Abort implements request.Aborter.
func (t *http1Tunnel) Abort() { t.x.Abort() }

// DeferToRelay implements request.RelayTunnel.
func (t *http1Tunnel) DeferToRelay(relay *wire.Relay, onEnd func()) bool {
	if !t.prepareRelay(relay) {
		return false
	}
	t.relay = relay
	t.onEnd = onEnd
	t.x.relayedTunnel = t
	return true
}

// startRelay leaves the connection to an event loop. The caller must not use it afterwards.
func (c *conn) startRelay() {
	x := c.exchange
	relay := x.relayedTunnel.relay
	relay.OnDone = func() {
		go c.front.clients.Tasks().Do("client connection", c.finishTunnel) // logging and closing may block
	}
	if err := relay.Start(); err != nil {
		x.r.LogError(errorlog.Alert, "epoll_ctl() failed ("+errno.Text(err)+")")
		relay.OnDone()
	}
}

// finishTunnel ends the request and the connection after their relay.
func (c *conn) finishTunnel() {
	defer c.front.clients.Remove(&c.Conn)
	defer c.recoverPanic()
	x := c.exchange
	x.releaseRelayedTunnel()
	x.markInactive()
	x.finish()
	c.closeAfterLastRequest()
}

// releaseRelayedTunnel lets the handler that called DeferToRelay, if any, release its side.
func (x *http1Exchange) releaseRelayedTunnel() {
	if t := x.relayedTunnel; t != nil {
		x.relayedTunnel = nil
		t.onEnd()
	}
}

// shrinkInput frees the unused part of the input buffer, which would be a third of an idle WebSocket's memory. It must run before
// the handlers, which keep slices of the header.
func (x *http1Exchange) shrinkInput() {
	size := (x.inputEnd/initialInputBufferSize + 1) * initialInputBufferSize
	if size < len(x.in) {
		x.resizeInput(size)
		x.r.Header.Buf = x.in[:x.headerEnd:x.headerEnd]
	}
}
