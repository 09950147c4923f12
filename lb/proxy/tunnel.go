package proxy

import (
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// checkUpgrade accepts a 101 response only if the request asked for an upgrade (RFC 9110, 15.2.2).
func (x *upstreamFetch) checkUpgrade() *attemptFailure {
	for i := range x.fetcher.setHeaders {
		if f := &x.fetcher.setHeaders[i]; f.id == request.HeaderUpgrade && len(f.value.Value(x.r)) > 0 {
			return nil
		}
	}
	return unrequestedUpgradeFailure()
}

func unrequestedUpgradeFailure() *attemptFailure {
	return &attemptFailure{retryCondition: config.NextUpstreamOnInvalidHeader, status: 502,
		message: "upstream sent 101 Switching Protocols without an Upgrade request while reading response header from upstream"}
}

// tunnel relays bytes in both directions after a 101 response, until one side closes or the tunnel is idle for
// proxy_read_timeout.
func (d *responseDelivery) tunnel() request.Action {
	r := d.r
	r.Response.Length = -1
	r.Response.NoBody = true
	d.filterHeaders()
	r.Response.CloseConn = true
	peer, ok := d.body.(*upstreamFetch)
	if !ok {
		return d.abortOnClientGone()
	}
	client, ok := r.Out.Tunnel()
	if !ok {
		return d.abortOnClientGone()
	}
	peer.conn.StopDelayingACKs()
	d.bodyRelayed = peer.deferToRelay(client)
	if !d.bodyRelayed {
		peer.relay(client)
	}
	return request.Done
}

// relay copies bytes between the client and the upstream over an upgraded connection. When both directions have closed,
// it ends the upstream attempt and returns.
func (x *upstreamFetch) relay(client request.Tunnel) {
	a := x.currentAttempt()
	c := x.conn
	var last atomic.Int64
	last.Store(wire.Now())
	deadline := func() int64 {
		if x.fetcher.ReadTimeout <= 0 {
			return wire.Now() + int64(24*time.Hour)
		}
		return last.Load() + int64(x.fetcher.ReadTimeout)
	}
	var sent int64
	toPeer := func(p []byte) error {
		last.Store(wire.Now())
		n, err := c.Write(p)
		sent += int64(n)
		return err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = x.r.RunWithRecover(func() error { return client.ReadLoop(toPeer, deadline) }) // any error simply ends the tunnel
		c.Interrupt()
	}()
	toClient := func(p []byte) error {
		last.Store(wire.Now())
		a.BytesReceived += int64(len(p))
		a.BodyBytesReceived += int64(len(p))
		n, err := client.Write(p)
		x.r.Response.BodyBytesSent += int64(n)
		x.r.Response.BytesSent += int64(n)
		return err
	}
	// First forward the bytes that arrived with the 101 response.
	err := toClient(c.Buffered())
	c.Free()
	if err == nil {
		_ = c.ReadLoop(toClient, deadline)
	}
	client.Interrupt()
	<-done
	a.BytesSent += sent
}

// deferToRelay leaves the copying to an event loop, if possible, and closes x when that has ended. Unlike relay, it returns at
// once, and the tunnel holds no goroutine.
func (x *upstreamFetch) deferToRelay(client request.Tunnel) bool {
	tunnel, ok := client.(request.RelayTunnel)
	isUploading := x.body.upload != nil && x.body.upload.isRunning() // that goroutine uses both connections
	if !ok || isUploading {
		return false
	}
	relay := &wire.Relay{IdleTimeout: x.fetcher.ReadTimeout, EnforceWriteTimeouts: true}
	relay.SetServer(&x.conn.Stream, x.conn.Buffered())
	if !tunnel.DeferToRelay(relay, func() { x.closeAfterRelay(relay) }) {
		return false
	}
	x.conn.Free()
	return true
}

// closeAfterRelay counts the relayed bytes and ends the upstream attempt.
func (x *upstreamFetch) closeAfterRelay(relay *wire.Relay) {
	a := x.currentAttempt()
	response := &x.r.Response
	a.BytesSent += relay.BytesToServer
	a.BytesReceived += relay.BytesFromServer
	a.BodyBytesReceived += relay.BytesFromServer
	response.BodyBytesSent += relay.BytesFromServer
	response.BytesSent += relay.BytesFromServer
	x.Close()
}
