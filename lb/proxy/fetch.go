package proxy

import (
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Target is an upstream as requests see it.
type Target struct {
	connect.Target
	Sticky *Sticky // nil without sticky sessions
}

// Fetcher fetches responses from the upstream of one location.
type Fetcher struct {
	fetchSettings
	proto        protocol
	target       *Target // nil if resolved per request
	resolve      Resolve // for targets with variables
	connSettings *connect.Settings
	secure       bool   // a fixed target uses TLS
	host         []byte // $proxy_host and $proxy_port of a fixed target
	port         []byte
}

// fetch is the upstream state of one request across all its attempts.
type fetch struct {
	connect.Attempts
	h              *Fetcher
	r              *request.Request
	sticky         *Sticky // the target's; nil without sticky sessions
	stickyState    upstream.StickyState
	stickyID       []byte // the sticky ID that the request presented
	epoch          int64  // Unix time in ns at which wire.Now was 0; set only for sticky upstreams
	uri            []byte // request URI for the peer
	prebuiltHeader []byte // the complete request header of a health check
	dynamicURI     []byte // URI from the variables in proxy_pass, or nil
	out            []byte // the outgoing request header, plus the body if it is small
	body           requestBody
	proto          protocol
	peer           peerStream    // the attempt's connection or stream, or nil
	reused         bool          // the attempt's connection served an earlier exchange
	queued         time.Duration // time in the upstream queue before this attempt, or -1
	priorAttempts  int           // attempts made before an internal redirect to this handler
	failure        *failure      // failure of the last attempt, or nil
	sent           bool          // part of the request may have reached a peer
	profile        *connect.Profile
	secure         bool   // use TLS
	phase          string // the attempt's current step, as worded in the error log

	conn    *connect.Conn // HTTP/1 only
	decoder http1.Decoder

	client        *http2.Client       // HTTP/2 only: a connection with a reserved stream, or nil
	stream        *http2.ClientStream // the stream opened on client
	streamRequest http2.ClientRequest
	streamEnded   bool // the response is complete

	line        http1.StatusLine
	reusable    bool  // the connection can serve another exchange
	rateLimit   int64 // proxy_limit_rate in bytes per second, or 0
	bodyStart   int64 // wire.Now at the first body read, or 0
	hasResponse bool  // the caller now owns the response body
	ended       bool  // the last attempt is over and its peer released

	watching bool
	aborted  atomic.Bool
	detached atomic.Bool // the client is gone, but the fetch continues
	onWait   func()
	onPause  func()
	onAbort  func()
	onDetach func()
	cancel   func() // cancels a dial or queue wait; otherwise nil
}

var fetchPool = sync.Pool{New: func() any {
	x := &fetch{}
	x.onWait, x.onPause, x.onAbort, x.onDetach = x.beforeBodyWait, x.handleSlowUpstream, x.handleClientAbort, func() { x.detached.Store(true) }
	return x
}}

// Fetch implements request.Fetcher. It sends r to the upstream, with retries, and returns once the response header has
// arrived.
func (h *Fetcher) Fetch(r *request.Request) (request.ResponseBody, request.Action) {
	x := fetchPool.Get().(*fetch)
	defer x.freeIfNoResponse()
	x.h, x.r, x.proto = h, r, h.proto
	r.FetchFailure = request.FailureNone

	// Find the upstream: the location's own, or the one its variables name.
	if status := x.findTarget(); status != 0 {
		return nil, r.Reject(status)
	}
	if h.Method != nil && !isValidMethod(h.Method.Value(r)) {
		r.LogError(errorlog.Error, "invalid method for upstream")
		return nil, r.Reject(http.StatusInternalServerError)
	}
	// Unless the body is streamed, buffer it first, so that a slow client does not tie up a peer.
	if err := x.body.prepare(x); err != nil {
		return nil, x.r.RejectBody(err)
	}
	x.renderURI()

	// Try peers until one responds.
	x.Begin(connect.Limits{Tries: h.NextTries, Timeout: h.NextTimeout}, r)
	if r.Explanation != nil {
		x.Pool = x.Pool.DryRun()
	}
	x.Args.Client = r.Client
	x.priorAttempts = len(r.Attempts)
	x.readSticky()
	if err := x.Run(x); err == connect.ErrAttemptsExhausted {
		return nil, x.respondWithFailure()
	} else if err != nil {
		return nil, x.rejectNoPeer(err)
	}
	// The body is read on demand; see incoming.go.
	x.bindSticky()
	x.acceptResponse()
	return x, request.Next
}

// Pick implements connect.Attempter. It prefers the sticky peer and queues the request if no peer is available.
func (x *fetch) Pick() (*upstream.Peer, error) {
	x.queued = -1
	peer, err := x.tryPick()
	if err != nil {
		return x.waitInQueue(err)
	}
	return peer, nil
}

// tryPick picks a peer without waiting.
func (x *fetch) tryPick() (*upstream.Peer, error) {
	if x.r.ExplainEnabled() {
		return x.pickExplained()
	}
	return x.Pool.Pick(&x.Args)
}

// rejectNoPeer fails a request for which no peer is available.
func (x *fetch) rejectNoPeer(err error) request.Action {
	x.r.Attempts = append(x.r.Attempts, request.Attempt{
		Addr: x.Target.Name, Status: 502, Queue: x.queued, Connect: -1, Header: -1, Response: 0,
	})
	x.setLogURL(x.Target.Name)
	if errors.Is(err, upstream.ErrClientGone) {
		x.currentAttempt().Status = statusClientGone
		x.failure = &failure{status: statusClientGone, byClient: true, message: "client prematurely closed connection while waiting in the upstream queue"}
		return x.respondWithFailure()
	}
	x.r.Logf(errorlog.Error, "%v "+connecting, err)
	x.r.FetchFailure = request.FailureError
	return x.r.Reject(502)
}

func (x *fetch) currentAttempt() *request.Attempt { return &x.r.Attempts[len(x.r.Attempts)-1] }

// elapsed updates x.Now and returns the time since the attempt started.
func (x *fetch) elapsed() time.Duration {
	x.Now = wire.Now()
	return time.Duration(x.Now - x.AttemptStart)
}

// freeIfNoResponse frees a fetch that failed or panicked.
func (x *fetch) freeIfNoResponse() {
	if !x.hasResponse {
		x.free()
	}
}

// free releases all resources and returns x to the pool.
func (x *fetch) free() {
	x.unwatchClient()
	if x.peer != nil { // the attempt did not end normally, so do not reuse its connection
		x.discardConn()
	}
	x.body.close()
	x.Clear()
	x.h, x.r, x.sticky, x.profile, x.failure, x.cancel = nil, nil, nil, nil, nil, nil
	x.streamRequest = http2.ClientRequest{}
	x.stickyID, x.uri, x.prebuiltHeader, x.dynamicURI, x.sent, x.reusable = nil, nil, nil, nil, false, false
	x.hasResponse, x.ended, x.bodyStart = false, false, 0
	x.aborted.Store(false)
	x.detached.Store(false)
	if cap(x.out) > 64<<10 {
		x.out = nil
	}
	fetchPool.Put(x)
}
