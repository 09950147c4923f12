package proxy

import (
	"cmp"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/internal/websocket"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// Target is an upstream to which requests are proxied, with its sticky session and canary release settings.
type Target struct {
	connpool.UpstreamTarget
	Sticky *StickySettings // nil without sticky sessions

	CanaryRelease  atomic.Pointer[CanaryRelease] // the canary release in progress for this upstream, or nil
	CanarySettings CanarySettings
}

// Fetcher fetches responses from the upstream of one location.
type Fetcher struct {
	*fetchSettings
	proto         upstreamProtocol
	fixedTarget   *Target     // nil if resolved per request
	resolveTarget ResolveFunc // used if the target contains variables
	connSettings  *connpool.DialSettings
	ownListeners  *connpool.OwnListenerSet
	useTLS        bool   // whether fixedTarget uses TLS
	proxyHost     []byte // $proxy_host and $proxy_port of a fixed target
	proxyPort     []byte

	urlTemplate                    *variable.Template // the proxy_pass URL if it has variables, or nil
	replacementURI, locationPrefix []byte             // replacementURI, the URI part of proxy_pass, replaces locationPrefix in the request path
	clientMayChooseTarget          bool               // the target comes from tunnel_pass with variables, so the client may choose it
	checksEachPeer                 bool               // checkPeerAllowed has something to do

	bodyBuffering         request.BodyBufferOptions
	maxRequestBodyVarSize int64 // an unbuffered body up to this size is copied for $request_body; 0 disables the copy
	earlyHintsConditions  []*variable.Template
	unixSocket            []byte                        // the path of a fixed target that is a Unix socket
	isHiddenCookie        func(name, value []byte) bool // nil if the upstream gets all cookies
	webSockets            *websocket.Set                // may be nil
}

// upstreamFetch is the upstream state of one request across all its attempts. As in request.Request, the fields of optional
// features come last.
type upstreamFetch struct {
	connpool.RetryState
	fetcher     *Fetcher
	r           *request.Request
	proto       upstreamProtocol
	connProfile *connpool.DialProfile
	uri         []byte // request URI for the peer
	requestBuf  []byte // the outgoing request header, plus the body if it is small
	body        requestBody

	peerConn      peerStream      // the attempt's connection or stream, or nil
	conn          *connpool.Conn  // the upstream connection; unused for HTTP/2
	errorLogPhase string          // the attempt's current step, as worded in the error log
	lastFailure   *attemptFailure // failure of the last attempt, or nil
	useTLS        bool
	connReused    bool // the attempt's connection has served an earlier request
	connReusable  bool // the upstream connection can be reused for another request
	requestSent   bool // part of the request may have reached a peer
	hasResponse   bool // Fetch has returned the response body, which its caller now owns
	attemptEnded  bool // the last attempt has ended and its peer has been released

	isWaitRecorded         bool // the request has a current wait that this fetch has begun; see wait.go
	watchingDisconnect     bool
	disconnectCallbackSet  bool // onClientAbort is registered with the request's DisconnectProbe, which detects a client disconnect
	clientAborted          atomic.Bool
	continuesWithoutClient atomic.Bool // the client has disconnected, but the upstream response is still being fetched
	cancelDialOrQueueWait  func()      // cancels the current dial or wait in the upstream queue; nil if there is none

	statusLine         http1.StatusLine
	readBytesPerSecond int64 // proxy_limit_rate in bytes per second, or 0
	firstBodyReadAt    int64 // monotonic time (wire.Now) of the first read of the response body, or 0
	bodyDecoder        http1.BodyDecoder

	canaryRelease          *CanaryRelease   // the canary release in progress for the location's upstream, or nil
	canaryCounters         *canary.Counters // set once they have the response, as canaryKind with canaryLatency
	canaryKind             outcome.Kind
	canaryLatency          time.Duration
	sticky                 *StickySettings // the target's sticky settings; nil without sticky sessions
	stickyID               []byte          // the sticky ID that the request presented
	healthCheckHeader      []byte          // the complete request header of a health check
	uriFromVariables       []byte          // URI from the variables in proxy_pass, or nil
	cgiScratch             []byte          // CGI protocols only: a parameter being built, or an incomplete response header
	queueTime              time.Duration   // time spent in the upstream queue before this attempt; -1 if not queued
	attemptsBeforeRedirect int             // number of upstream attempts made before an internal redirect to this handler
	streamHop              connpool.Hop    // set if the attempt's peer is one of weir's own stream listeners

	// Callbacks, which are created only once.
	onSlowUpstream       func()
	beforeBodyReadBlocks func()
	onFlushDelayOver     func()
	onClientAbort        func()
	onIgnoredClientAbort func()

	stickyState          sticky.State
	wallClockOffsetNanos int64 // offset from monotonic time (wire.Now) to Unix time, in ns; set only with sticky sessions
	stickyLookupAt       int64 // when the request's sticky peer was looked up
	leftForStickyPeer    bool  // see restartAtStickyPeer
	isDetour             bool  // another server than the client's has responded, and the client stays with its own
	variables            request.VariableSnapshot

	http2Client      *http2.Client       // HTTP/2 only: a connection with a reserved stream, or nil
	stream           *http2.ClientStream // the stream opened on http2Client
	needsFirstStream bool                // the peer has declined the request on shared connections, so it gets a new one
	streamEnded      bool                // the whole response has been read from the HTTP/2 stream

	fastCGIResponse fastCGIResponse
}

var fetchPool = sync.Pool{New: func() any {
	x := &upstreamFetch{}
	x.beforeBodyReadBlocks = x.flushBeforeUpstreamRead
	x.onFlushDelayOver = x.flushAfterDelay
	x.onSlowUpstream = x.handleSlowUpstream
	x.onClientAbort = x.handleClientAbort
	x.onIgnoredClientAbort = func() { x.continuesWithoutClient.Store(true) }
	return x
}}

// Fetch implements request.Fetcher. It sends r to the upstream, with retries, and returns once the response header has
// arrived.
func (h *Fetcher) Fetch(r *request.Request) (request.ResponseBody, request.Action) {
	x := fetchPool.Get().(*upstreamFetch)
	defer x.freeIfNoResponse()
	x.fetcher = h
	x.r = r
	x.proto = h.proto
	r.FetchFailure = request.FailureNone

	// Find the upstream: the location's own, or the one its variables name.
	if status := x.findTarget(); status != 0 {
		return nil, r.Reject(status)
	}
	if h.Method != nil && !isValidMethod(h.Method.Value(r)) {
		r.LogError(errorlog.Error, "invalid HTTP method for the upstream request")
		return nil, r.Reject(http.StatusInternalServerError)
	}
	// Unless the body is streamed, buffer it first, so that a slow client does not tie up a peer.
	if err := x.body.prepare(x); err != nil {
		return nil, x.r.RejectBody(err)
	}
	if !h.upstreamKind.IsCGI() {
		x.uri = x.fetcher.renderURI(x.r, x.uriFromVariables)
	}

	// During a canary release, the request may go to another upstream.
	var side *canary.Counters
	if x.canaryRelease != nil {
		side = x.applyCanaryRelease()
	}

	// Try peers until one responds.
	x.Begin(connpool.RetryLimits{Tries: h.NextUpstreamTries, Timeout: h.NextUpstreamTimeout}, r)
	if r.Explanation != nil && !r.Explanation.OmitsLines() {
		x.Pool = x.Pool.CloneForDryRun()
	}
	x.PickArgs.ClientAddr = r.Client
	x.attemptsBeforeRedirect = len(r.Attempts)
	if x.sticky != nil {
		x.lookupStickyPeer()
	}
	if x.Pool.HasRoll() {
		x.prepareForRoll()
	}
	start := x.Now
	err := x.Run(x)
	for err != nil && x.awaitReplacement(err) {
		err = x.Run(x)
	}
	if err != nil && x.lastFailure == stickyPeerReturned {
		err = x.restartAtStickyPeer()
	}
	if side != nil {
		x.recordCanaryResult(side, start, err)
	}
	if err == connpool.ErrAttemptsExhausted {
		return nil, x.respondWithFailure()
	} else if err != nil {
		return nil, x.rejectNoPeer(err)
	}
	// A peer has responded. The caller reads the response body later, through x.
	if x.sticky != nil {
		x.saveStickyPeer()
	}
	x.acceptResponse()
	return x, request.Next
}

// Pick implements connpool.Attempter. It prefers the sticky peer and queues the request if no peer is available.
func (x *upstreamFetch) Pick() (peer *upstream.Peer, err error) {
	x.queueTime = -1
	if x.r.ExplainEnabled() {
		peer, err = x.pickAndExplainPeer()
	} else {
		peer, err = x.Pool.Pick(&x.PickArgs)
	}
	if err != nil {
		return x.waitInQueue(err)
	}
	return peer, nil
}

// rejectNoPeer fails a request for which no peer is available.
func (x *upstreamFetch) rejectNoPeer(err error) request.Action {
	status := cmp.Or(x.Target.UnavailableStatus, 502)
	x.r.Attempts = append(x.r.Attempts, request.Attempt{
		Addr: x.Target.Name, UpstreamStats: x.Target.Stats, Status: status, QueueTime: x.queueTime, ConnectTime: -1, HeaderTime: -1, ResponseTime: 0,
		IsGRPC: x.fetcher.upstreamKind == config.KindGRPC, Outcome: outcome.Failed,
	})
	x.setLogURL(x.Target.Name)
	if errors.Is(err, upstream.ErrClientGone) {
		x.currentAttempt().Status = statusClientGone
		x.currentAttempt().Outcome = outcome.Abandoned
		x.lastFailure = &attemptFailure{
			status:         statusClientGone,
			causedByClient: true,
			message:        "client prematurely closed connection while waiting in the upstream queue",
		}
		return x.respondWithFailure()
	}
	x.r.LogAttemptError(errorlog.Error, err.Error()+" "+phaseConnecting)
	x.recordNoPeerRefusal(status, err)
	x.r.FetchFailure = request.FailureConnection
	return x.r.Reject(status)
}

func (x *upstreamFetch) currentAttempt() *request.Attempt { return &x.r.Attempts[len(x.r.Attempts)-1] }

// elapsed updates x.Now and returns the time since the attempt started.
func (x *upstreamFetch) elapsed() time.Duration {
	x.Now = wire.Now()
	return time.Duration(x.Now - x.AttemptStart)
}

// freeIfNoResponse frees x unless Fetch returned it as the response body, so it cleans up after a failure or panic.
func (x *upstreamFetch) freeIfNoResponse() {
	if !x.hasResponse {
		x.freeAfterFailure()
	}
}

// freeAfterFailure is separate so that the compiler can inline freeIfNoResponse.
func (x *upstreamFetch) freeAfterFailure() {
	x.endPendingUse()
	x.free()
}

// free releases all resources and returns x to the pool.
func (x *upstreamFetch) free() {
	x.endServerWait(false)
	x.unwatchClientDisconnect()
	x.discardConn() // a connection is still held only if the attempt did not end normally
	x.body.close()
	x.Clear()
	x.fetcher = nil
	x.r = nil
	x.sticky = nil
	x.connProfile = nil
	x.lastFailure = nil
	x.cancelDialOrQueueWait = nil
	x.canaryRelease = nil
	x.canaryCounters = nil
	x.stickyID = nil
	x.uri = nil
	x.healthCheckHeader = nil
	x.uriFromVariables = nil
	x.requestSent = false
	x.connReusable = false
	x.hasResponse = false
	x.attemptEnded = false
	x.firstBodyReadAt = 0
	if x.clientAborted.Load() || x.continuesWithoutClient.Load() { // an atomic store waits for all earlier writes
		x.clientAborted.Store(false)
		x.continuesWithoutClient.Store(false)
	}
	if cap(x.requestBuf)+cap(x.cgiScratch) > 64<<10 {
		x.requestBuf = nil
		x.cgiScratch = nil
	}
	fetchPool.Put(x)
}
