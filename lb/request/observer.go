package request

import "time"

// Observer is notified when client requests and upstream attempts start and end. It is called on the request's
// goroutine and must not block.
type Observer interface {
	// RequestStarted is called whenever a client request enters a location, before the location's rewrite directives
	// run. An implementation sets r.Observer to be notified of the upstream attempts of the request and its
	// subrequests.
	RequestStarted(r *Request)
	// RequestEnded is called before the access log is written, even if the request never reached a location.
	RequestEnded(r *Request)
	// AttemptStarted is called for each upstream attempt, the last entry of r.Attempts, before its request is built.
	AttemptStarted(r *Request)
	// AttemptEnded is called when an upstream attempt ends. problem is empty if its response arrived without an error.
	AttemptEnded(r *Request, method []byte, upstream, problem string)
}

// TraceContext is a request's position in a distributed trace. Package otel maintains it.
type TraceContext struct {
	TraceID          [16]byte
	SpanID, ParentID [8]byte // ParentID is zero if the trace starts here
	ParentSampled    bool
	IsTraceIDRandom  bool // the caller has declared the trace ID random
	HasIDs           bool // true once TraceID, SpanID, ParentID and ParentSampled have been filled in
	SamplingDecided  bool // otel_trace has been evaluated

	InjectedTraceparent Span // where in the request headers the traceparent value that weir added is stored
	AttemptSpanID       [8]byte
	AttemptStart        time.Duration // start of the current upstream attempt, relative to Request.Start
}
