package proxy

import (
	"errors"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// failure describes why an attempt produced no usable response.
type failure struct {
	kind    config.NextUpstream // the matching proxy_next_upstream condition
	status  int                 // sent to the client if there is no retry
	message string              // for the error log; may be empty
	cause   error               // underlying error; nil if the failure is a response status
	stale   bool                // the connection may have been closed while idle
	// unprocessed means that the peer reported that it did not process the request.
	unprocessed bool
	local       bool // local error, such as resource exhaustion; not the peer's fault
	byClient    bool // client disconnect or bad request body; not the peer's fault
}

// Phases of an attempt, as worded in the error log.
const (
	connecting    = "while connecting to upstream"
	handshaking   = "while SSL handshaking to upstream"
	sending       = "while sending request to upstream"
	readingHeader = "while reading response header from upstream"
	readingBody   = "while reading upstream"
)

// classifyError converts an I/O error or timeout into a failure.
func (x *fetch) classifyError(err error) *failure {
	if x.aborted.Load() {
		return x.clientGone()
	}
	phase := x.phase
	e, _ := errors.AsType[*http2.Failure](err)
	// nginx counts a stream reset as invalid_header. Here "error" covers it as well.
	retryReset := e != nil && e.Reset && !x.hasResponse && x.mayRetry(config.NextInvalidHeader) && x.CanRetry()
	if e != nil && e.Cancelled && !retryReset && x.h.grpc && x.r.Version == request.HTTP20 {
		// The call's deadline expired or the server canceled it. Cancel the client's stream too, so that its gRPC
		// library can tell which.
		x.r.Response.Cancelled = true
		return &failure{status: statusClientGone, byClient: true, cause: err, message: err.Error() + " " + phase}
	}
	f := &failure{kind: config.NextError, status: http.StatusBadGateway, cause: err}
	var sysErr syscall.Errno
	var callErr errno.Error
	switch {
	case errors.Is(err, wire.ErrTimeout):
		f.kind, f.status = config.NextTimeout, http.StatusGatewayTimeout
		f.message = "upstream timed out (110: Connection timed out) " + phase
	case e != nil && e.Malformed, retryReset:
		f.kind, f.message = config.NextInvalidHeader, err.Error()+" "+phase
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		f.message = "upstream prematurely closed connection " + phase
	case connect.IsResourceError(err):
		f.local, f.status, f.message = true, http.StatusInternalServerError, err.Error()+" "+phase
	case errors.As(err, &callErr): // the error already names the failed system call
		f.message = err.Error() + " " + phase
	case errors.Is(err, syscall.EPIPE):
		f.message = "writev() failed (" + errno.Text(syscall.EPIPE) + ") " + sending
	case errors.As(err, &sysErr):
		f.message = "recv() failed (" + errno.Text(sysErr) + ") " + phase
	default:
		f.message = err.Error() + " " + phase
	}
	return f
}

// invalidResponse returns the failure for a malformed response.
func (x *fetch) invalidResponse(err *request.Error) *failure {
	return &failure{
		kind: config.NextInvalidHeader, status: http.StatusBadGateway,
		message: err.Error() + " " + readingHeader, cause: err,
	}
}

// statusClientGone is logged when the client disconnects before the response. It is never sent.
const statusClientGone = 499

func (x *fetch) clientGone() *failure {
	return &failure{status: statusClientGone, byClient: true, cause: request.ErrClientClosed,
		message: "client prematurely closed connection, so upstream connection is closed too " + x.phase}
}

// retryConditionOf returns the proxy_next_upstream condition for a status code, or 0.
func retryConditionOf(status int) config.NextUpstream {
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

// checkStatus returns a failure if proxy_next_upstream lists the response status and a retry is possible. Otherwise it
// returns nil and the response is used.
func (x *fetch) checkStatus() *failure {
	kind := retryConditionOf(x.line.Status)
	if kind == 0 || !x.mayRetry(kind) || !x.CanRetry() {
		return nil
	}
	return &failure{kind: kind, status: x.line.Status}
}

// failAttempt ends a failed attempt and decides whether to retry.
func (x *fetch) failAttempt(f *failure) (upstream.Outcome, connect.Decision) {
	a := x.currentAttempt()
	if a.Status == 0 {
		a.Status = f.status
	}
	a.Response = x.elapsed()
	if f.message != "" && !f.byClient {
		x.setLogURL(a.Addr)
		x.r.LogError(errorlog.Error, f.message)
	}
	x.discardConn()
	const notPeerFailure = config.NextHTTP403 | config.NextHTTP404 | config.NextDenied
	next := f.kind&notPeerFailure != 0
	decision := connect.GiveUp
	if !f.byClient && !f.local && x.mayRetry(f.kind) {
		decision = connect.Retry
	}
	return upstream.Outcome{
		Now: x.Now, Status: a.Status, HeaderTime: -1, ResponseTime: a.Response,
		Sent: a.Sent, Received: a.Received, Next: next, Failed: !next && !f.byClient && !f.local,
	}, decision
}

// PeerDisabled implements connect.Attempter.
func (x *fetch) PeerDisabled() {
	x.setLogURL(x.currentAttempt().Addr)
	x.r.LogError(errorlog.Warn, "upstream server temporarily disabled "+x.phase)
}

// mayRetry reports whether proxy_next_upstream lists this kind of failure and the request is safe to resend.
func (x *fetch) mayRetry(kind config.NextUpstream) bool {
	return x.h.NextUpstream&kind == kind && (!x.sent || x.isReplayable())
}

// isReplayable reports whether a request that was already sent may be sent again.
func (x *fetch) isReplayable() bool {
	if !x.body.replayable {
		return false
	}
	return x.r.MethodID.IsIdempotent() || x.h.NextUpstream&config.NextNonIdempotent != 0
}

// countUpload adds the bytes sent by the upload goroutine to the current attempt.
func (x *fetch) countUpload(u *upload) {
	if u != nil {
		x.currentAttempt().Sent += u.sent.Swap(0)
	}
}

// recordSuccess releases the peer of an attempt whose response was used. x.Now must be the arrival time of its last
// byte.
func (x *fetch) recordSuccess() {
	x.bindStickyAtEnd()
	a := x.currentAttempt()
	a.Response = time.Duration(x.Now - x.AttemptStart)
	x.countUpload(x.body.upload)
	x.End(upstream.Outcome{
		Now: x.Now, Status: a.Status, HeaderTime: max(a.Header, 0), ResponseTime: a.Response,
		Sent: a.Sent, Received: a.Received,
	})
}

// respondWithFailure rejects the request after its last attempt failed.
func (x *fetch) respondWithFailure() request.Action {
	f := x.failure
	if f == nil { // dry run for weir explain
		return request.Done
	}
	if f.byClient {
		if f.message != "" {
			x.setLogURL(x.currentAttempt().Addr)
			x.r.LogError(errorlog.Info, f.message)
		}
		x.r.Response.Close = true
		x.r.Response.Aborted = f.status == statusClientGone
	}
	x.r.FetchFailure = f.cacheError()
	if x.detached.Load() {
		x.r.Response.Aborted = true
		return x.r.Reject(statusClientGone)
	}
	return x.r.Reject(f.status)
}

// cacheError classifies the failure for a cache, which may serve a stale response.
func (f *failure) cacheError() request.FetchFailure {
	switch f.kind {
	case config.NextError:
		return request.FailureError
	case config.NextTimeout:
		return request.FailureTimeout
	case config.NextInvalidHeader:
		return request.FailureInvalid
	}
	return request.FailureNone
}

// setLogURL records the attempt's upstream URL for the error log.
func (x *fetch) setLogURL(addr string) {
	scheme := "http"
	if x.h.grpc {
		scheme = "grpc"
	} else if x.h.tunnel {
		scheme = "tunnel"
	}
	url := append(x.r.UpstreamURL[:0], scheme...)
	if x.profile.TLS != nil {
		url = append(url, 's')
	}
	url = append(url, "://"...)
	url = append(url, addr...)
	x.r.UpstreamURL = append(url, x.uri...)
}
