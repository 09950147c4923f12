package proxy

import (
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// checkUpgrade accepts a 101 response only if the request asked for an upgrade (RFC 9110, 15.2.2).
func (x *fetch) checkUpgrade() *failure {
	for i := range x.h.setHeaders {
		if f := &x.h.setHeaders[i]; f.id == request.HeaderUpgrade && len(f.value.Value(x.r)) > 0 {
			return nil
		}
	}
	return &failure{kind: config.NextInvalidHeader, status: 502,
		message: "upstream switched protocols without being asked to while reading response header from upstream"}
}

// relayer is the body of a 101 response: an upgraded connection.
type relayer interface{ relay(client request.Tunnel) }

// tunnel relays bytes in both directions after a 101 response, until one side closes or the tunnel is idle for
// proxy_read_timeout.
func (d *delivery) tunnel() request.Action {
	r := d.r
	r.Response.Length, r.Response.NoBody = -1, true
	d.filterHeaders()
	r.Response.Close = true
	peer, ok := d.body.(relayer)
	if !ok {
		return d.clientGone()
	}
	client, ok := r.Out.Tunnel()
	if !ok {
		return d.clientGone()
	}
	peer.relay(client)
	return request.Done
}

// relay copies bytes in both directions and returns when both have ended, which ends the attempt.
func (x *fetch) relay(client request.Tunnel) {
	a, c := x.currentAttempt(), x.conn
	var last atomic.Int64
	last.Store(wire.Now())
	deadline := func() int64 {
		if x.h.ReadTimeout <= 0 {
			return wire.Now() + int64(24*time.Hour)
		}
		return last.Load() + int64(x.h.ReadTimeout)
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
		a.Received += int64(len(p))
		a.Length += int64(len(p))
		n, err := client.Write(p)
		x.r.Response.BodySent += int64(n)
		x.r.Response.Sent += int64(n)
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
	a.Sent += sent
}
