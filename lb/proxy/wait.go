package proxy

import (
	"time"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// This file shows a request's wait for a slow peer while it lasts. A fast peer costs only the tests of isWaitRecorded.

// recordSlowServer runs when a read from the peer has been blocked for slowUpstreamThreshold.
func (x *upstreamFetch) recordSlowServer() {
	_, isEventStream := x.proto.(*eventStream)
	upload := x.body.upload
	switch {
	case isEventStream, upload != nil && upload.currentStage() == stageTwoWay: // pauses are normal
	case x.hasResponse:
		x.beginServerWait(activity.StageResponseBody, x.Now)
	case upload == nil || x.body.replayable:
		x.beginServerWait(activity.StageResponseHeader, x.Now)
	case x.errorLogPhase == phaseSending:
		x.beginServerWait(activity.StageRequestBody, x.Now)
	default: // the streamed body has just ended
		x.beginServerWait(activity.StageResponseHeader, wire.Now()-int64(slowUpstreamThreshold))
	}
}

// beginServerWait records a wait that began at since.
func (x *upstreamFetch) beginServerWait(stage activity.Stage, since int64) {
	if len(x.r.Attempts) == 0 {
		return
	}
	x.isWaitRecorded = true
	x.r.BeginWaitAt(request.WaitCause{Stage: stage, Upstream: x.upstreamKey(), Addr: x.currentAttempt().Addr}, since)
}

// upstreamKey returns the name of the upstream as the statistics have it. That of a single server in proxy_pass includes the port.
func (x *upstreamFetch) upstreamKey() string {
	if s := x.Target.Stats; s != nil {
		return s.Name
	}
	return x.Target.Name
}

// endServerWait ends the recorded wait, if there is one. hasHeader means that the response header has arrived.
func (x *upstreamFetch) endServerWait(hasHeader bool) {
	if x.isWaitRecorded {
		x.endRecordedWait(hasHeader)
	}
}

// endRecordedWait is separate so that the compiler can inline endServerWait.
func (x *upstreamFetch) endRecordedWait(hasHeader bool) {
	x.isWaitRecorded = false
	switch {
	case hasHeader:
		x.r.EndServerWait(activity.Answered)
	case x.clientAborted.Load():
		x.r.EndServerWait(activity.Abandoned)
	default:
		x.r.EndWait()
	}
}

// endBodyWait updates x.Now after a read of the body that began at x.Now.
func (x *upstreamFetch) endBodyWait() {
	began := x.Now
	x.Now = wire.Now()
	x.currentAttempt().BodyWaitTime += time.Duration(x.Now - began)
	x.endServerWait(false)
}
