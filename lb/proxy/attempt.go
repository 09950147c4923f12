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

// maxUnprocessedRetries limits how often a request is resent to the same peer after the peer reports that it did not
// process it.
const maxUnprocessedRetries = 2

// Attempt implements connect.Attempter.
func (x *fetch) Attempt(peer *upstream.Peer) (upstream.Outcome, connect.Decision) {
	if x.r.Explanation != nil { // dry run for weir explain
		return upstream.Outcome{Now: x.Now, HeaderTime: -1}, connect.GiveUp
	}
	x.failure = x.attempt(peer)
	if x.failure == nil {
		x.failure = x.checkStatus()
	}
	if x.failure == nil {
		return upstream.Outcome{}, connect.Succeeded
	}
	return x.failAttempt(x.failure)
}

// maxInterimResponses limits the 1xx responses before the final one.
const maxInterimResponses = 64

// attempt sends the request to a peer and waits for the response header.
func (x *fetch) attempt(peer *upstream.Peer) *failure {
	x.r.Attempts = append(x.r.Attempts, request.Attempt{
		Addr: peer.Text, ServerName: peer.Server, Queue: x.queued, Connect: -1, Header: -1, Response: -1,
		Redirected: x.priorAttempts > 0 && len(x.r.Attempts) == x.priorAttempts,
	})
	x.line = http1.StatusLine{}
	x.phase = connecting
	if f := x.admit(peer); f != nil {
		return f
	}
	hops, f := x.countHop(peer)
	if f != nil {
		return f
	}
	fresh := false
	for round := 0; ; round++ {
		if x.writeHeader(hops); x.r.Failed() {
			return &failure{status: 500, local: true, cause: request.ErrEvaluation}
		}
		if f := x.proto.acquire(x, peer, fresh); f != nil {
			return f
		}
		if x.currentAttempt().Connect = 0; !x.reused {
			x.currentAttempt().Connect = x.elapsed()
		}
		f := x.proto.send(x)
		if f == nil {
			f = x.awaitHeader()
		}
		switch {
		case f == nil:
			return nil
		case f.unprocessed && x.body.canResend():
			x.sent = false
			if round == maxUnprocessedRetries {
				return f
			}
		case x.canRetryStaleConn(f):
			fresh = true
		default:
			return f
		}
		x.discardConn()
		x.Now = wire.Now()
		x.phase = connecting
	}
}

// runDial calls dial with proxy_connect_timeout and cancels it if the client disconnects.
func (x *fetch) runDial(dial func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), x.h.ConnectTimeout)
	defer cancel()
	x.cancel = cancel
	x.watchClient()
	err := dial(ctx)
	x.unwatchClient()
	x.cancel = nil
	return err
}

// awaitHeader reads until the final response header is complete.
func (x *fetch) awaitHeader() *failure {
	for interims := 0; ; interims++ {
		if f := x.proto.readHeader(x); f != nil {
			return f
		}
		if x.line.Status >= 200 || x.line.Status == 101 {
			break
		}
		if interims == maxInterimResponses {
			return x.invalidResponse(&request.Error{Reason: "upstream sent too many interim responses"})
		}
		if f := x.handleInterim(); f != nil {
			return f
		}
	}
	if x.body.upload != nil {
		x.body.upload.responseStarted.Store(true)
	}
	elapsed := x.elapsed()
	a := x.currentAttempt()
	a.Status, a.Header = x.line.Status, elapsed
	x.Pool.HeaderReceived(&x.Args, elapsed, x.Now)
	return x.proto.initFraming(x)
}

// handleInterim handles a 1xx response. It forwards 103 Early Hints if the location allows it.
func (x *fetch) handleInterim() *failure {
	if x.line.Status == 103 && x.earlyHintsEnabled() {
		http1.SkipHopByHop(&x.r.Upstream)
		if err := x.r.Out.WriteInterim(103, &x.r.Upstream); err != nil {
			return x.clientGone()
		}
	}
	return nil
}

// waitFailure converts an error from waiting for the response into a failure.
func (x *fetch) waitFailure(err error) *failure {
	if x.aborted.Load() {
		return x.clientGone()
	}
	if errors.Is(err, wire.ErrInterrupted) {
		if uploadErr := x.body.awaitUploadError(); uploadErr != nil {
			err = uploadErr
		}
	}
	if e := x.body.clientError(); e != nil {
		return &failure{status: e.Status, byClient: true, message: e.Error()}
	}
	f := x.classifyError(err)
	if x.line.Status == 0 && (x.conn == nil || len(x.conn.Buffered()) == 0) { // no response bytes have arrived
		f.stale = errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	}
	if e, ok := errors.AsType[*http2.Failure](err); ok {
		f.unprocessed = e.Unprocessed
	}
	return f
}

// discardConn ends the attempt's use of its connection or stream without allowing reuse.
func (x *fetch) discardConn() {
	if x.peer == nil {
		return
	}
	x.unwatchClient()
	upload := x.body.upload
	x.body.stopUpload()
	x.countUpload(upload)
	x.proto.release(x, false)
	x.peer = nil
}

// releaseConn returns the attempt's connection to the pool, or discards it if it is not reusable.
func (x *fetch) releaseConn() {
	if !x.reusable || !x.body.fullySent() {
		x.discardConn()
		return
	}
	x.unwatchClient()
	x.proto.release(x, true)
	x.peer = nil
}

// method returns the request method to send to the peer.
func (x *fetch) method() request.MethodID {
	if x.h.Method != nil {
		return request.LookupMethodID(x.h.Method.Value(x.r))
	}
	if x.r.FetchOptions.ConvertHead {
		return request.MethodGet
	}
	return x.r.MethodID
}
