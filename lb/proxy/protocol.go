package proxy

import (
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/upstream"
)

// protocols are what may be spoken with peers.
func protocols() map[config.HTTPVersion]protocol {
	return map[config.HTTPVersion]protocol{config.HTTP10: overHTTP1{}, config.HTTP11: overHTTP1{}, config.HTTP20: overHTTP2{}}
}

// protocol is how a fetch speaks with its peer, for requests and health
// checks alike. What it needs to know lies in the fetch.
type protocol interface {
	connector
	// send writes the request in the words of the protocol and sends it: a larger
	// body beside the wait for the reply.
	send(x *fetch) *failure
	// readHead waits for the next head of a reply and puts it into r.Upstream
	// and x.line.
	readHead(x *fetch) *failure
	// frame decides where the final reply ends.
	frame(x *fetch) *failure
	// piece takes the next piece of the body out of what has come; an empty one
	// means that more must come, by fill, unless the reply is done.
	piece(x *fetch) ([]byte, error)
	fill(x *fetch) error
	// done tells that the end of the reply has come, and left how much of a
	// known length is still to come; -1: it is not known.
	done(x *fetch) bool
	left(x *fetch) int64
}

// connector is how a protocol uses connections: ownConnection for most.
type connector interface {
	// reach gets a connection to the peer into x.peer or, with fresh, one that
	// has not died while it was idle; x.reused tells whether it was used before.
	reach(x *fetch, peer *upstream.Peer, fresh bool) *failure
	// release ends the use of x.peer; clean tells that both messages are whole.
	release(x *fetch, clean bool)
}

// waiting is the peer's side of an exchange as far as waiting for it goes: a
// connection, or a stream of HTTP/2.
type waiting interface {
	ReadWithin(now int64, d time.Duration)
	OnPause(now int64, after time.Duration, f func())
	Interrupt()
}

// ownConnection is the connector of protocols in which a connection, x.conn, is
// one exchange's own while that lasts.
type ownConnection struct{}

func (ownConnection) reach(x *fetch, peer *upstream.Peer, fresh bool) *failure {
	if fresh {
		x.Target.Idle.Enter()
	} else if c := x.takeIdle(peer); c != nil {
		x.conn, x.peer, x.reused = c, c, true
		return nil
	}
	var c *connect.Conn
	err := x.dialing(func(ctx context.Context) (err error) {
		c, err = connect.Dial(ctx, peer, x.profile, x.h.ReadTimeout)
		return err
	})
	if err != nil {
		x.Target.Idle.Drop(nil)
		return x.unreached(err)
	}
	x.conn, x.peer, x.reused = c, c, false
	return nil
}

// unreached is the failure of a dial.
func (x *fetch) unreached(err error) *failure {
	if _, ok := errors.AsType[*connect.HandshakeError](err); ok || errors.Is(err, connect.ErrSlowHandshake) {
		x.doing = handshaking
	}
	return x.failed(err)
}

func (ownConnection) release(x *fetch, clean bool) {
	if clean {
		x.Target.Idle.Put(x.conn, x.Now)
	} else {
		x.Target.Idle.Drop(x.conn)
	}
	x.conn = nil
}
