package proxy

import (
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/upstream"
)

// protocols returns the upstream protocols by HTTP version.
func protocols() map[config.HTTPVersion]protocol {
	return map[config.HTTPVersion]protocol{config.HTTP10: http1Protocol{}, config.HTTP11: http1Protocol{}, config.HTTP20: http2Protocol{}}
}

// protocol is the wire protocol used with a peer, for both requests and health checks. Its state lives in the fetch.
type protocol interface {
	connector
	// send encodes and sends the request. A large body is sent concurrently with waiting for the response.
	send(x *fetch) *failure
	// readHeader waits for the next response header and stores it in r.Upstream and x.line.
	readHeader(x *fetch) *failure
	// initFraming determines how the final response's body is delimited.
	initFraming(x *fetch) *failure
	// nextChunk returns the next buffered body chunk. If it is empty and the response is not done, call fill.
	nextChunk(x *fetch) ([]byte, error)
	fill(x *fetch) error
	// done reports whether the response is complete. remaining returns the number of body bytes still expected, or -1
	// if unknown.
	done(x *fetch) bool
	remaining(x *fetch) int64
}

// connector acquires and releases a protocol's connections. Most protocols use exclusiveConnector.
type connector interface {
	// acquire sets x.peer to a connection to the peer and x.reused to whether it was used before. With fresh, it avoids
	// connections that may have been closed while idle.
	acquire(x *fetch, peer *upstream.Peer, fresh bool) *failure
	// release ends the use of x.peer. clean means that request and response are both complete.
	release(x *fetch, clean bool)
}

// peerStream is the part of a connection or HTTP/2 stream needed to wait for the peer.
type peerStream interface {
	SetReadTimeout(now int64, d time.Duration)
	OnSlowRead(now int64, after time.Duration, f func())
	Interrupt()
}

// exclusiveConnector is the connector for protocols in which an exchange has x.conn to itself.
type exclusiveConnector struct{}

func (exclusiveConnector) acquire(x *fetch, peer *upstream.Peer, fresh bool) *failure {
	if fresh {
		x.Target.Idle.MarkBusy()
	} else if c := x.acquireIdle(peer); c != nil {
		x.conn, x.peer, x.reused = c, c, true
		return nil
	}
	var c *connect.Conn
	err := x.runDial(func(ctx context.Context) (err error) {
		c, err = connect.Dial(ctx, peer, x.profile, x.h.ReadTimeout)
		return err
	})
	if err != nil {
		x.Target.Idle.Discard(nil)
		return x.dialFailure(err)
	}
	x.conn, x.peer, x.reused = c, c, false
	return nil
}

// dialFailure converts a dial error into a failure.
func (x *fetch) dialFailure(err error) *failure {
	if _, ok := errors.AsType[*connect.HandshakeError](err); ok || errors.Is(err, connect.ErrHandshakeTimeout) {
		x.phase = handshaking
	}
	return x.classifyError(err)
}

func (exclusiveConnector) release(x *fetch, clean bool) {
	if clean {
		x.Target.Idle.Release(x.conn, x.Now)
	} else {
		x.Target.Idle.Discard(x.conn)
	}
	x.conn = nil
}
