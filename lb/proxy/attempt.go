package proxy

import (
	"context"
	"errors"
	"io"
	"syscall"

	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// freeRetries is how often a request is sent again over another connection to
// the same peer, because that peer tells that it has not looked at it.
const freeRetries = 2

// Attempt implements connect.Attempter.
func (x *fetch) Attempt(peer *upstream.Peer) (upstream.Outcome, connect.Then) {
	if x.r.Explanation != nil { // it only asks where it would go
		return upstream.Outcome{Now: x.Now, HeaderTime: -1}, connect.GiveUp
	}
	x.failure = x.attempt(peer)
	if x.failure == nil {
		x.failure = x.judge()
	}
	if x.failure == nil {
		return upstream.Outcome{}, connect.Answered
	}
	return x.fail(x.failure)
}

// mostInterims is how many replies may come before the final one.
const mostInterims = 64

// attempt sends the request to a peer and waits for the head of its reply.
func (x *fetch) attempt(peer *upstream.Peer) *failure {
	x.r.Attempts = append(x.r.Attempts, request.Attempt{
		Addr: peer.Text, ServerName: peer.Server, Queue: x.queued, Connect: -1, Header: -1, Response: -1,
		Redirected: x.base > 0 && len(x.r.Attempts) == x.base,
	})
	x.line = http1.ReplyLine{}
	x.doing = connecting
	if f := x.admit(peer); f != nil {
		return f
	}
	hops, f := x.countHop(peer)
	if f != nil {
		return f
	}
	fresh := false
	for round := 0; ; round++ {
		if x.writeHead(hops); x.r.Failed() {
			return &failure{status: 500, own: true, cause: request.ErrEvaluation}
		}
		if f := x.via.reach(x, peer, fresh); f != nil {
			return f
		}
		if x.attemptNow().Connect = 0; !x.reused {
			x.attemptNow().Connect = x.since()
		}
		f := x.via.send(x)
		if f == nil {
			f = x.awaitHead()
		}
		switch {
		case f == nil:
			return nil
		case f.unprocessed && x.body.intact():
			x.sent = false
			if round == freeRetries {
				return f
			}
		case x.diedIdle(f):
			fresh = true
		default:
			return f
		}
		x.drop()
		x.Now = wire.Now()
		x.doing = connecting
	}
}

// dialing runs a dial under proxy_connect_timeout, while the client is watched.
func (x *fetch) dialing(dial func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), x.h.ConnectTimeout)
	defer cancel()
	x.cancel = cancel
	x.watch()
	err := dial(ctx)
	x.unwatch()
	x.cancel = nil
	return err
}

// awaitHead reads until the head of the final reply is complete.
func (x *fetch) awaitHead() *failure {
	for interims := 0; ; interims++ {
		if f := x.via.readHead(x); f != nil {
			return f
		}
		if x.line.Status >= 200 || x.line.Status == 101 {
			break
		}
		if interims == mostInterims {
			return x.invalid(&request.Error{Reason: "upstream sent too many interim responses"})
		}
		if f := x.interim(); f != nil {
			return f
		}
	}
	if x.body.upload != nil {
		x.body.upload.answered.Store(true)
	}
	took := x.since()
	a := x.attemptNow()
	a.Status, a.Header = x.line.Status, took
	x.Pool.HeaderReceived(&x.Args, took, x.Now)
	return x.via.frame(x)
}

// interim takes note of a 1xx reply. 103 goes to the client where the location
// allows it.
func (x *fetch) interim() *failure {
	if x.line.Status == 103 && x.passHints() {
		http1.SkipHopByHop(&x.r.Upstream)
		if err := x.r.Out.Interim(103, &x.r.Upstream); err != nil {
			return x.clientGone()
		}
	}
	return nil
}

// waitFailed turns the error of a wait for the reply into a failure.
func (x *fetch) waitFailed(err error) *failure {
	if x.gone.Load() {
		return x.clientGone()
	}
	if errors.Is(err, wire.ErrInterrupted) {
		if fault := x.body.fault(); fault != nil {
			err = fault
		}
	}
	if e := x.body.spoilt(); e != nil {
		return &failure{status: e.Status, client: true, message: e.Error()}
	}
	f := x.failed(err)
	if x.line.Status == 0 && (x.conn == nil || len(x.conn.Buffered()) == 0) { // nothing of a reply has come
		f.stale = errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	}
	if e, ok := errors.AsType[*http2.Failure](err); ok {
		f.unprocessed = e.Unprocessed
	}
	return f
}

// drop ends the use of the attempt's connection, which serves no other.
func (x *fetch) drop() {
	if x.peer == nil {
		return
	}
	x.unwatch()
	upload := x.body.upload
	x.body.stop()
	x.countUpload(upload)
	x.via.release(x, false)
	x.peer = nil
}

// keep gives the attempt's connection back for further exchanges.
func (x *fetch) keep() {
	if !x.reusing || !x.body.settled() {
		x.drop()
		return
	}
	x.unwatch()
	x.via.release(x, true)
	x.peer = nil
}

// verb is the method of the request as the peer gets it.
func (x *fetch) verb() request.Verb {
	if x.h.Method != nil {
		return request.VerbOf(x.h.Method.Value(x.r))
	}
	if x.r.Wish.Get {
		return request.VerbGet
	}
	return x.r.Verb
}
