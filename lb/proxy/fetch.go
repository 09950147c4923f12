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
	Sticky *Sticky // nil: clients are tied to no peer
}

// Fetcher gets the replies to the requests of one location from its upstream.
type Fetcher struct {
	settings
	via      protocol
	target   *Target // nil: found per request
	resolve  Resolve // for targets with variables
	reaching *connect.Settings
	secure   bool   // by TLS, for a fixed target
	host     []byte // $proxy_host and $proxy_port of a fixed target
	port     []byte
}

// fetch is the state of one request on its way to an upstream and back.
type fetch struct {
	connect.Attempts
	h          *Fetcher
	r          *request.Request
	sticky     *Sticky // of the target; nil: clients are tied to no peer
	tie        upstream.Tie
	presented  []byte // what the request is known by to its sticky upstream
	epoch      int64  // ns since 1970 at 0 of wire.Now, for a sticky upstream
	uri        []byte // as rendered for the peer
	asked      []byte // the head of the request, where it stands ready
	dynamicURI []byte // what the variables of proxy_pass gave, nil: no URI
	out        []byte // head, and small body, of the request sent
	body       body
	via        protocol
	peer       waiting       // the attempt's connection or stream; nil: there is none
	reused     bool          // the attempt's connection served another exchange before
	queued     time.Duration // in the upstream's queue, before the current attempt; -1: it was not
	base       int           // attempts made before this handler, ahead of an internal redirect
	failure    *failure      // of the last attempt; nil: it has not failed
	sent       bool          // part of the request may have reached a peer
	profile    *connect.Profile
	secure     bool   // by TLS
	doing      string // what an attempt is at, in the words of the error log

	conn    *connect.Conn // what HTTP/1 needs
	decoder http1.Decoder

	client  *http2.Client       // what HTTP/2 needs: with room for one exchange, or nil
	stream  *http2.ClientStream // over it
	opening http2.Opening
	whole   bool // the end of the reply has come

	line      http1.ReplyLine
	reusing   bool  // the connection may serve another exchange
	limit     int64 // proxy_limit_rate in bytes per second, 0: none
	bodyBegan int64 // wire.Now; 0: the body has not been asked for
	answered  bool  // the reply's body is the caller's to take
	ended     bool  // the last attempt is over, and its peer given back

	watching bool
	gone     atomic.Bool
	absent   atomic.Bool // the client has gone, and the reply is fetched all the same
	onWait   func()
	onPause  func()
	onGone   func()
	onAbsent func()
	cancel   func() // of a dial; nil otherwise
}

var fetches = sync.Pool{New: func() any {
	x := &fetch{}
	x.onWait, x.onPause, x.onGone, x.onAbsent = x.waits, x.paused, x.clientLeft, func() { x.absent.Store(true) }
	return x
}}

// Fetch implements request.Fetcher: the story of one request on its way to an
// upstream.
func (h *Fetcher) Fetch(r *request.Request) (request.Incoming, request.Verdict) {
	x := fetches.Get().(*fetch)
	defer x.freeUnanswered()
	x.h, x.r, x.via = h, r, h.via
	r.Fault = request.FaultNone

	// Where to: the group of the location, or the one its variables name.
	if status := x.findTarget(); status != 0 {
		return nil, r.Reject(status)
	}
	if h.Method != nil && !isMethod(h.Method.Value(r)) {
		r.LogError(errorlog.Error, "invalid method for upstream")
		return nil, r.Reject(http.StatusInternalServerError)
	}
	// The body is taken in first, so that a slow client holds no peer, unless
	// it is to be passed on as it comes.
	if err := x.body.open(x); err != nil {
		return nil, x.r.RefuseBody(err)
	}
	x.renderURI()

	// One attempt after the other, until a peer has answered.
	x.Begin(connect.Limits{Tries: h.NextTries, Timeout: h.NextTimeout}, r)
	if r.Explanation != nil {
		x.Pool = x.Pool.DryRun()
	}
	x.Args.Client = r.Client
	x.base = len(r.Attempts)
	x.readSticky()
	if err := x.Run(x); err == connect.ErrSpent {
		return nil, x.giveUp()
	} else if err != nil {
		return nil, x.noPeer(err)
	}
	// The body is read as it is asked for, see incoming.go.
	x.bindSticky()
	x.answer()
	return x, request.Next
}

// Pick implements connect.Attempter: sticky hint first, then the method.
func (x *fetch) Pick() (*upstream.Peer, error) {
	x.queued = -1
	peer, err := x.take()
	if err != nil {
		return x.wait(err)
	}
	return peer, nil
}

// take takes a peer, or tells that none can take the request now.
func (x *fetch) take() (*upstream.Peer, error) {
	if x.r.Explains() {
		return x.pickExplained()
	}
	return x.Pool.Pick(&x.Args)
}

// noPeer answers when no peer can take the request.
func (x *fetch) noPeer(err error) request.Verdict {
	x.r.Attempts = append(x.r.Attempts, request.Attempt{
		Addr: x.Target.Name, Status: 502, Queue: x.queued, Connect: -1, Header: -1, Response: 0,
	})
	x.describe(x.Target.Name)
	if errors.Is(err, upstream.ErrLeft) {
		x.attemptNow().Status = statusClientGone
		x.failure = &failure{status: statusClientGone, client: true, message: "client prematurely closed connection while waiting in the upstream queue"}
		return x.giveUp()
	}
	x.r.Logf(errorlog.Error, "%v "+connecting, err)
	x.r.Fault = request.FaultError
	return x.r.Reject(502)
}

// attemptNow is the attempt that runs.
func (x *fetch) attemptNow() *request.Attempt { return &x.r.Attempts[len(x.r.Attempts)-1] }

// since reads the clock and returns the time from the attempt's begin.
func (x *fetch) since() time.Duration {
	x.Now = wire.Now()
	return time.Duration(x.Now - x.Begun)
}

// freeUnanswered ends a fetch that brought no reply, or met a fault.
func (x *fetch) freeUnanswered() {
	if !x.answered {
		x.free()
	}
}

// free gives everything back.
func (x *fetch) free() {
	x.unwatch()
	if x.peer != nil { // a way out that did not end the attempt: nothing of it is trusted
		x.drop()
	}
	x.body.close()
	x.Clear()
	x.h, x.r, x.sticky, x.profile, x.failure, x.cancel = nil, nil, nil, nil, nil, nil
	x.opening = http2.Opening{}
	x.presented, x.uri, x.asked, x.dynamicURI, x.sent, x.reusing = nil, nil, nil, nil, false, false
	x.answered, x.ended, x.bodyBegan = false, false, 0
	x.gone.Store(false)
	x.absent.Store(false)
	if cap(x.out) > 64<<10 {
		x.out = nil
	}
	fetches.Put(x)
}
