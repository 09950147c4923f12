package proxy

import (
	"errors"
	"io"

	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/upstream"
)

// A peer may close an idle connection or send unsolicited data on it. Such a connection is not reused. If this is
// detected too late, the request is resent on a new connection without counting a peer failure.

// acquireIdle returns a keepalive connection to the peer, or nil. It always checks for data or EOF, however briefly the
// connection was idle, because stray data would become this client's response.
func (x *fetch) acquireIdle(peer *upstream.Peer) *connect.Conn {
	for {
		c := x.Target.Idle.AcquireAt(peer, x.profile, x.Now)
		if c == nil || c.CheckIdle() == nil {
			return c
		}
		x.Target.Idle.Discard(c)
	}
}

// canRetryStaleConn reports whether the request failed only because its keepalive connection was closed, and is safe to
// resend.
func (x *fetch) canRetryStaleConn(f *failure) bool {
	return f.stale && x.reused && (!x.sent || x.isReplayable() || x.racedWithClose(f))
}

// racedWithClose reports whether the request crossed the peer's FIN in transit. The FIN acknowledges all that the peer
// received, so a fully unacknowledged request was never seen.
func (x *fetch) racedWithClose(f *failure) bool {
	return errors.Is(f.cause, io.EOF) && x.conn != nil && x.body.replayable && x.body.upload == nil && x.conn.UnackedBytes() >= len(x.out)
}
