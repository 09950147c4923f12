package proxy

import (
	"errors"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// failure is why an attempt brought no reply to pass on.
type failure struct {
	kind    config.NextUpstream // what proxy_next_upstream calls it
	status  int                 // to answer with if no other attempt follows
	message string              // for the error log; empty: nothing to tell
	cause   error               // what has failed; nil for a reply whose status is a failure
	stale   bool                // the connection may have died while it was idle
	// unprocessed tells that the peer says it has not looked at the request.
	unprocessed bool
	own         bool // weir has too little of something; no peer is to blame
	client      bool // the client has left, or its body is at fault; no peer is to blame
}

// What an attempt is at, in the words of the error log.
const (
	connecting    = "while connecting to upstream"
	handshaking   = "while SSL handshaking to upstream"
	sending       = "while sending request to upstream"
	readingHeader = "while reading response header from upstream"
	readingBody   = "while reading upstream"
)

// failed makes a failure of a system error or of time that ran out.
func (x *fetch) failed(err error) *failure {
	if x.gone.Load() {
		return x.clientGone()
	}
	doing := x.doing
	e, _ := errors.AsType[*http2.Failure](err)
	// nginx counts a stream reset as invalid_header. Here "error" covers it as well.
	retryReset := e != nil && e.Reset && !x.answered && x.mayRepeat(config.NextInvalidHeader) && x.More()
	if e != nil && e.Cancelled && !retryReset && x.h.grpc && x.r.Version == request.HTTP20 {
		// The deadline of the call is over, or the server has no use for it any
		// more: the client's gRPC tells which, if it is cancelled there, too.
		x.r.Reply.Cancelled = true
		return &failure{status: statusClientGone, client: true, cause: err, message: err.Error() + " " + doing}
	}
	f := &failure{kind: config.NextError, status: http.StatusBadGateway, cause: err}
	var system syscall.Errno
	var worded errno.Error
	switch {
	case errors.Is(err, wire.ErrTimeout):
		f.kind, f.status = config.NextTimeout, http.StatusGatewayTimeout
		f.message = "upstream timed out (110: Connection timed out) " + doing
	case e != nil && e.Malformed, retryReset:
		f.kind, f.message = config.NextInvalidHeader, err.Error()+" "+doing
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		f.message = "upstream prematurely closed connection " + doing
	case connect.Blameless(err):
		f.own, f.status, f.message = true, http.StatusInternalServerError, err.Error()+" "+doing
	case errors.As(err, &worded): // it says itself which call failed
		f.message = err.Error() + " " + doing
	case errors.Is(err, syscall.EPIPE):
		f.message = "writev() failed (" + errno.Text(syscall.EPIPE) + ") " + sending
	case errors.As(err, &system):
		f.message = "recv() failed (" + errno.Text(system) + ") " + doing
	default:
		f.message = err.Error() + " " + doing
	}
	return f
}

// invalid is the failure of a peer whose reply is not well-formed.
func (x *fetch) invalid(err *request.Error) *failure {
	return &failure{
		kind: config.NextInvalidHeader, status: http.StatusBadGateway,
		message: err.Error() + " " + readingHeader, cause: err,
	}
}

// statusClientGone is what the log shows for a client that left before its
// reply; nobody receives it.
const statusClientGone = 499

func (x *fetch) clientGone() *failure {
	return &failure{status: statusClientGone, client: true, cause: request.ErrLeft,
		message: "client prematurely closed connection, so upstream connection is closed too " + x.doing}
}

// nextStatus maps replies to the conditions of proxy_next_upstream.
func nextStatus(status int) config.NextUpstream {
	switch status {
	case 500:
		return config.NextHTTP500
	case 502:
		return config.NextHTTP502
	case 503:
		return config.NextHTTP503
	case 504:
		return config.NextHTTP504
	case 403:
		return config.NextHTTP403
	case 404:
		return config.NextHTTP404
	case 429:
		return config.NextHTTP429
	}
	return 0
}

// judge decides whether a reply is passed on: nil, or the failure that it
// means where its status is listed and another attempt is possible.
func (x *fetch) judge() *failure {
	kind := nextStatus(x.line.Status)
	if kind == 0 || !x.mayRepeat(kind) || !x.More() {
		return nil
	}
	return &failure{kind: kind, status: x.line.Status}
}

// fail ends an attempt that failed and tells whether another may follow.
func (x *fetch) fail(f *failure) (upstream.Outcome, connect.Then) {
	a := x.attemptNow()
	if a.Status == 0 {
		a.Status = f.status
	}
	a.Response = x.since()
	if f.message != "" && !f.client {
		x.describe(a.Addr)
		x.r.LogError(errorlog.Error, f.message)
	}
	x.drop()
	const notTheirFault = config.NextHTTP403 | config.NextHTTP404 | config.NextDenied
	next := f.kind&notTheirFault != 0
	then := connect.GiveUp
	if !f.client && !f.own && x.mayRepeat(f.kind) {
		then = connect.Next
	}
	return upstream.Outcome{
		Now: x.Now, Status: a.Status, HeaderTime: -1, ResponseTime: a.Response,
		Sent: a.Sent, Received: a.Received, Next: next, Failed: !next && !f.client && !f.own,
	}, then
}

// Disabled implements connect.Attempter.
func (x *fetch) Disabled() {
	x.describe(x.attemptNow().Addr)
	x.r.LogError(errorlog.Warn, "upstream server temporarily disabled "+x.doing)
}

// mayRepeat tells whether the request may be sent once more after such a
// failure: listed, and harmless to repeat.
func (x *fetch) mayRepeat(kind config.NextUpstream) bool {
	return x.h.NextUpstream&kind == kind && (!x.sent || x.repeatable())
}

// repeatable tells whether a request that was sent may be sent again.
func (x *fetch) repeatable() bool {
	if !x.body.kept {
		return false
	}
	return x.r.Verb.Repeatable() || x.h.NextUpstream&config.NextNonIdempotent != 0
}

// countUpload adds what went out of a body that is written beside the wait for
// the reply.
func (x *fetch) countUpload(u *upload) {
	if u != nil {
		x.attemptNow().Sent += u.sent.Swap(0)
	}
}

// succeed gives the peer of an attempt back whose reply was passed on; x.Now
// is when its last byte came.
func (x *fetch) succeed() {
	x.bindLate()
	a := x.attemptNow()
	a.Response = time.Duration(x.Now - x.Begun)
	x.countUpload(x.body.upload)
	x.End(upstream.Outcome{
		Now: x.Now, Status: a.Status, HeaderTime: max(a.Header, 0), ResponseTime: a.Response,
		Sent: a.Sent, Received: a.Received,
	})
}

// giveUp answers after the last attempt.
func (x *fetch) giveUp() request.Verdict {
	f := x.failure
	if f == nil { // it only asked where it would go
		return request.Done
	}
	if f.client {
		if f.message != "" {
			x.describe(x.attemptNow().Addr)
			x.r.LogError(errorlog.Info, f.message)
		}
		x.r.Reply.Close = true
		x.r.Reply.Broken = f.status == statusClientGone
	}
	x.r.Fault = f.fault()
	if x.absent.Load() {
		x.r.Reply.Broken = true
		return x.r.Reject(statusClientGone)
	}
	return x.r.Reject(f.status)
}

// fault is the failure as a cache sees it, which may have something older.
func (f *failure) fault() request.Fault {
	switch f.kind {
	case config.NextError:
		return request.FaultError
	case config.NextTimeout:
		return request.FaultTimeout
	case config.NextInvalidHeader:
		return request.FaultInvalid
	}
	return request.FaultNone
}

// describe notes for the error log which URL an attempt is for.
func (x *fetch) describe(addr string) {
	scheme := "http"
	if x.h.grpc {
		scheme = "grpc"
	} else if x.h.tunnel {
		scheme = "tunnel"
	}
	url := append(x.r.Proxying[:0], scheme...)
	if x.profile.TLS != nil {
		url = append(url, 's')
	}
	url = append(url, "://"...)
	url = append(url, addr...)
	x.r.Proxying = append(url, x.uri...)
}
