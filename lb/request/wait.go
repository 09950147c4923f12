package request

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// WaitCause says what a request waits for.
type WaitCause struct {
	Stage          activity.Stage
	Directive      string // with the argument that identifies it, such as "limit_req zone=one"; may be empty
	Upstream, Addr string // empty unless a server is involved
}

// Wait is the total time that a request has spent on one cause.
type Wait struct {
	WaitCause
	Duration time.Duration
}

// maxWaitCauses bounds the memory of a page with thousands of subrequests.
const maxWaitCauses = 20

// A WaitHost is the SubrequestRunner of a client request. Other requests, such as mirrors and health checks, record no waits.
type WaitHost interface {
	// WaitContext returns the list for the request, its $request_id or nil, and the series of its location.
	WaitContext() (list *WaitList, id []byte, route *stats.Series)
	// Pacer returns the pacer of the request's work, or nil.
	Pacer() *yield.Pacer
}

// Pacer returns the pacer of r's work, or nil.
func (r *Request) Pacer() *yield.Pacer {
	if host, ok := r.Main().SubrequestRunner.(WaitHost); ok {
		return host.Pacer()
	}
	return nil
}

// waitLog holds the waits of a client request and its subrequests. A request gets one from a pool when it first has to wait.
type waitLog struct {
	owner *Request
	ended []Wait
	id    [32]byte

	shard *waitShard // its lock guards the following fields
	index int        // in shard.logs
	state WaitingRequest
	// sending is the wait that applies while there is no other; see BeginSending.
	sending      WaitCause
	sendingSince int64
}

var waitLogPool = sync.Pool{New: func() any { return new(waitLog) }}

// openWaitLog returns the log of r's main request, or nil if that keeps none.
func (r *Request) openWaitLog() *waitLog {
	main := r.Main()
	if r != main && main.Response.WrittenByOtherGoroutine { // a filter runs the subrequest on that goroutine
		return nil
	}
	if main.waits != nil {
		return main.waits
	}
	host, ok := main.SubrequestRunner.(WaitHost)
	if !ok || main.Explanation != nil {
		return nil
	}
	list, id, route := host.WaitContext()
	l := waitLogPool.Get().(*waitLog)
	l.owner = main
	l.state = WaitingRequest{
		ID:     l.id[:copy(l.id[:], id)],
		Method: main.Header.Bytes(main.Method),
		Host:   main.Host,
		URI:    main.URI(),
		Client: main.ClientAddrText,
		Route:  route,
		Start:  main.Start,
	}
	list.add(l, main.Conn.Number+main.ConnRequestCount)
	main.waits = l
	main.Attach(l)
	return l
}

// Release implements Resource.
func (l *waitLog) Release() {
	l.shard.remove(l)
	l.owner.waits = nil
	clear(l.ended)
	*l = waitLog{ended: l.ended[:0]}
	waitLogPool.Put(l)
}

func (l *waitLog) add(cause WaitCause, d time.Duration) {
	if i := slices.IndexFunc(l.ended, func(w Wait) bool { return w.WaitCause == cause }); i >= 0 {
		l.ended[i].Duration += d
	} else if len(l.ended) < maxWaitCauses {
		l.ended = append(l.ended, Wait{WaitCause: cause, Duration: d})
	}
}

// BeginWait records that r waits, until EndWait. Call it only if r is about to block, since it takes a lock.
func (r *Request) BeginWait(cause WaitCause) { r.BeginWaitAt(cause, wire.Now()) }

// BeginDirectiveWait is BeginWait for a directive that holds the request.
func (r *Request) BeginDirectiveWait(directive string) {
	r.BeginWait(WaitCause{Stage: activity.StageDirective, Directive: directive})
}

// BeginWaitAt is BeginWait for a wait that began at since, on the wire.Now clock. It has no effect if r has that cause already.
func (r *Request) BeginWaitAt(cause WaitCause, since int64) {
	l := r.openWaitLog()
	if l == nil || l.state.Cause == cause {
		return
	}
	l.end(since, activity.StillWaiting)
	l.shard.mu.Lock()
	defer l.shard.mu.Unlock()
	l.state.Cause = cause
	l.state.Since = since
}

// EndWait ends the current wait, if there is one. Many may end at once, so it is a checkpoint of the Pacer.
func (r *Request) EndWait() {
	r.EndServerWait(activity.StillWaiting)
	r.Pacer().Checkpoint()
}

// EndServerWait is EndWait with the outcome of a wait for a server. StillWaiting means that the outcome says nothing about the server.
func (r *Request) EndServerWait(outcome activity.WaitOutcome) {
	main := r.Main()
	if (r == main || !main.Response.WrittenByOtherGoroutine) && main.waits != nil {
		main.waits.end(wire.Now(), outcome)
	}
}

func (l *waitLog) end(now int64, outcome activity.WaitOutcome) {
	cause := l.state.Cause
	if cause.Stage == "" {
		return
	}
	if !cause.Stage.IsUpstream() { // the attempts have the exact times of the others
		l.add(cause, time.Duration(now-l.state.Since))
	}
	l.shard.mu.Lock()
	defer l.shard.mu.Unlock()
	if wait, ok := l.state.serverWait(now); ok && outcome != activity.StillWaiting {
		wait.Outcome = outcome
		l.shard.addEnded(wait)
	}
	l.state.Cause = WaitCause{}
}

// BeginSending records that from now on, r waits for its client or for limit_rate whenever it has no other wait.
func (r *Request) BeginSending() {
	if r.Parent != nil {
		return
	}
	l := r.openWaitLog()
	if l == nil || l.sending.Stage != "" {
		return
	}
	l.shard.mu.Lock()
	defer l.shard.mu.Unlock()
	l.sending = WaitCause{Stage: activity.StageSend}
	if r.LimitRateBytesPerSec > 0 {
		l.sending = limitRateCause
	}
	l.sendingSince = wire.Now()
}

// ForgetWaits frees the memory of r's waits when r becomes a tunnel.
func (r *Request) ForgetWaits() {
	if l := r.waits; l != nil {
		r.attachedResources = slices.DeleteFunc(r.attachedResources, func(res Resource) bool { return res == Resource(l) })
		l.Release()
	}
}
