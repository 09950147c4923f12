package proxy

import (
	"errors"
	"io"

	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/upstream"
)

// A peer may close a connection that is idle, or send on it what nobody has asked
// for. Such a connection is not used; where that is found too late, the request is
// sent again over a new one, which counts as no failure of the peer.

// takeIdle returns a kept connection to the peer; nil: there is none. Each is looked
// at, however short its rest was: what it holds would be this client's reply.
func (x *fetch) takeIdle(peer *upstream.Peer) *connect.Conn {
	for {
		c := x.Target.Idle.TakeAt(peer, x.profile, x.Now)
		if c == nil || c.CheckIdle() == nil {
			return c
		}
		x.Target.Idle.Drop(c)
	}
}

// diedIdle tells whether a request has failed only since its kept connection had
// ended, and may be sent again.
func (x *fetch) diedIdle(f *failure) bool {
	return f.stale && x.reused && (!x.sent || x.repeatable() || x.cameTooLate(f))
}

// cameTooLate tells whether the request has crossed the peer's end on its way, so
// that the peer has seen nothing of it: with its end it has confirmed all it had got.
func (x *fetch) cameTooLate(f *failure) bool {
	return errors.Is(f.cause, io.EOF) && x.conn != nil && x.body.kept && x.body.upload == nil && x.conn.Unconfirmed() >= len(x.out)
}
