package proxy

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/internal/websocket"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/multiplex"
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

// halfClosedWebSocketTimeout is the idle timeout of a WebSocket after one side has closed its connection. The protocol ends with
// a handshake of its own, so that side is most likely gone.
const halfClosedWebSocketTimeout = 5 * time.Second

// deliveryTimeout limits the wait for the remaining peer of a failed tunnel to take the last data, which a reset would discard.
const deliveryTimeout = 2 * time.Second

// tunnel relays bytes in both directions after a 101 response, until both have ended, one fails, or the tunnel is idle for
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
	peer.unwatchClientDisconnect() // from now on, EOF ends only one direction
	r.ForgetWaits()
	hijacked, _ := r.Out.Tunnel()
	client, ok := hijacked.(request.DuplexTunnel)
	if !ok {
		return d.abortOnClientGone()
	}
	peer.yieldSlotWhenHalfClosed()
	peer.conn.StopDelayingACKs()
	relay := &wire.Relay{IdleTimeout: peer.fetcher.ReadTimeout, AllowHalfClose: true, EnforceWriteTimeouts: true, DetectsResets: true}
	if peer.isWebSocket() {
		relay.HalfClosedTimeout = halfClosedWebSocketTimeout
	}
	var webSockets *websocket.Set // nil for other protocols
	if peer.switchesToWebSocket() {
		webSockets = peer.fetcher.webSockets
	}
	d.bodyRelayed = peer.deferToRelay(client, relay, webSockets)
	if !d.bodyRelayed {
		peer.copyTunnel(client, relay, webSockets)
		peer.endTunnel(client, relay)
	}
	return request.Done
}

// yieldSlotWhenHalfClosed ends the tunnel of an HTTP/1 client that has sent EOF as soon as another request needs its limit_conn slot.
// That is most likely the same client, which has closed its connection and opened a new one.
func (x *upstreamFetch) yieldSlotWhenHalfClosed() {
	probe := &x.r.Main().DisconnectProbe
	if x.r.Main().LimitConnStatus == zone.Passed && probe.Socket != nil {
		x.disconnectCallbackSet = true
		probe.OnClose(probe.Socket.SendReset)
	}
}

func (x *upstreamFetch) isWebSocket() bool {
	protocol, _ := x.r.Header.Get(request.HeaderUpgrade)
	return request.EqualFold(protocol, "websocket")
}

// deferToRelay leaves the copying to an event loop, if possible, and closes x when that has ended. Unlike copyTunnel, it returns at
// once, and the tunnel holds no goroutine. It is a member of webSockets while it lasts, unless that is nil.
func (x *upstreamFetch) deferToRelay(client request.DuplexTunnel, relay *wire.Relay, webSockets *websocket.Set) bool {
	tunnel, ok := client.(request.RelayTunnel)
	isUploading := x.body.upload != nil && x.body.upload.isRunning() // that goroutine uses both connections
	if !ok || isUploading {
		return false
	}
	relay.SetServer(&x.conn.Stream, x.conn.Buffered())
	onEnd := func() {
		if webSockets != nil {
			webSockets.Remove(relay)
		}
		x.endTunnel(client, relay)
		x.Close()
	}
	if !tunnel.DeferToRelay(relay, onEnd) {
		return false
	}
	if webSockets != nil {
		relay.TrackWebSocket()
		relay.SetWebSocketCloseCode(x.fetcher.webSocketCloseCode)
		webSockets.Add(relay, x.webSocketRoute())
	}
	x.conn.Free()
	return true
}

// endTunnel counts the bytes of a relay that has ended, and tells both peers if it has failed.
func (x *upstreamFetch) endTunnel(client request.DuplexTunnel, relay *wire.Relay) {
	a := x.currentAttempt()
	response := &x.r.Response
	a.BytesSent += relay.BytesToServer
	a.BytesReceived += relay.BytesFromServer
	a.BodyBytesReceived += relay.BytesFromServer
	response.BodyBytesSent += relay.BytesFromServer
	response.BytesSent += relay.BytesFromServer
	if relay.Err == nil {
		return
	}
	isHTTP1 := !x.r.Version.Multiplexed()
	mustReset := x.mustResetTunnel(relay)
	if mustReset {
		if !relay.ErrAtServer {
			x.conn.AwaitDelivery(deliveryTimeout)
		}
		x.conn.SendReset()
	}
	response.Aborted = !isHTTP1 // the stream is reset after the data that it has queued
	level, message := describeTunnelError(relay)
	end := endByOthers
	if level == errorlog.Error {
		end = endByServer
	}
	x.endWithError(end, level, message)
	if mustReset && isHTTP1 {
		if relay.ErrAtServer && relay.Client != nil {
			relay.Client.AwaitDelivery(deliveryTimeout)
		}
		client.Abort()
	}
}

// mustResetTunnel reports whether the TCP connections of a failed tunnel need a RST, because a FIN would look like a clean end. A RST can
// destroy data in transit, so it is not used if that data is complete, or shows by itself whether it is, as in a WebSocket.
func (x *upstreamFetch) mustResetTunnel(relay *wire.Relay) bool {
	isResponseComplete := relay.ServerSentEOF && relay.ErrAtServer
	return !relay.TimedOutIdle && !isResponseComplete && !x.isWebSocket()
}

// describeTunnelError returns the log entry for a failed relay. Only an upstream that fails without warning has level error.
func describeTunnelError(relay *wire.Relay) (errorlog.Level, string) {
	switch {
	case isTimeout(relay.Err) && relay.ErrAtServer:
		return errorlog.Info, "upstream timed out (110: Connection timed out) " + phaseTunnel
	case isTimeout(relay.Err):
		return errorlog.Info, "client timed out (110: Connection timed out) " + phaseTunnel
	case !relay.ErrAtServer:
		return errorlog.Info, "client prematurely closed connection " + phaseTunnel
	}
	level := errorlog.Error
	if relay.ClientSentEOF || relay.ServerSentEOF {
		level = errorlog.Info
	}
	return level, "upstream prematurely closed connection (" + errno.Text(relay.Err) + ") " + phaseTunnel
}

func isTimeout(err error) bool {
	return errors.Is(err, wire.ErrTimeout) || errors.Is(err, multiplex.ErrClientTimeout)
}
