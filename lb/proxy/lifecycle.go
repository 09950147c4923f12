package proxy

import (
	"errors"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// An exchange has two directions: the request body and the response, or the two halves of a tunnel. One rule decides how it ends,
// whatever the protocols of the client and the upstream:
//
//   - A clean end of one direction is passed on, and leaves the other running.
//   - An error in either direction ends both. Whoever meets it wakes the other direction, and the request's goroutine calls
//     endWithError. That logs the cause, and releases the upstream's connection or stream so that the upstream sees an incomplete
//     request. Response.Aborted then makes package httpserver end the client's side in the same way.
//
// Package httpserver logs a failure to write to the client, and reports it through ResponseWriter.Watch like a disconnect.
// Before the response header, an error ends only the attempt; see retry.go.
//
// There is one exception. An upstream may respond without waiting for the request body, and the client may then stop sending. Such an
// early response outlasts its upload.

// uploadStage says what a failure of an upload means for the response.
type uploadStage uint32

const (
	stageBeforeResponse uploadStage = iota // it ends the attempt
	stageEarlyResponse                     // the response continues, if the upstream's protocol allows that
	stageTwoWay                            // it ends the response
	stageStopped                           // nothing: the fetch has caused it
)

func (u *bodyUpload) currentStage() uploadStage { return uploadStage(u.stage.Load()) }

func (u *bodyUpload) setStage(stage uploadStage) { u.stage.Store(uint32(stage)) }

// isTwoWay reports whether the response that has just begun may depend on the rest of a streamed request body. An upstream that
// refuses the request, or knows the length of its response, has responded early.
func (x *upstreamFetch) isTwoWay() bool {
	p := &x.r.Response
	isOpenEnded := p.Status/100 == 2 && p.Length < 0 && !p.NoBody
	return isOpenEnded && !x.body.replayable
}

// beginTwoWay ties the two directions of the exchange together.
func (x *upstreamFetch) beginTwoWay() {
	u := x.body.upload
	x.r.Body.Stream.MarkTwoWay()
	u.outlastsClient = x.fetcher.IgnoreClientAbort || x.r.FetchOptions.IgnoreClientAbort
	u.setStage(stageTwoWay)
	if x.body.uploadError() != nil && !u.outlastsClient { // it has failed just now, in the previous stage
		u.writer.Interrupt()
	}
}

// fail runs on the goroutine of an upload that has failed. It stores the cause first, because the upstream may react at once.
func (u *bodyUpload) fail(cause error) {
	if u.currentStage() == stageStopped {
		return
	}
	u.failure.Store(&cause)
	stage := u.currentStage()
	clientErr, isClientErr := errors.AsType[*request.Error](cause)
	if isClientErr {
		u.writer.truncate()
	}
	switch {
	case stage == stageBeforeResponse:
		u.writer.Interrupt()
	case stage != stageTwoWay:
	case u.outlastsClient && isClientErr && clientErr.Status == statusBodyCutOff:
	default:
		u.abortedClient.Store(true)
		u.writer.Interrupt()
		if client, ok := u.client.(request.Aborter); ok { // the response may be waiting for the client
			client.Abort()
		}
	}
}

// statusBodyCutOff is the status of the error for a request body whose client has disconnected.
const statusBodyCutOff = 400

// hasUploadAbortedClient reports whether a failed upload has ended the client's side of the exchange.
func (x *upstreamFetch) hasUploadAbortedClient() bool {
	return x.body.upload != nil && x.body.upload.abortedClient.Load()
}

// abortResponse ends a response that cannot be read any further, and returns the error for its reader. If the upload has
// caused that, the error of the upload counts instead of err.
func (x *upstreamFetch) abortResponse(err error) error {
	phase := x.errorLogPhase
	isInterrupted := errors.Is(err, wire.ErrInterrupted)
	uploadErr := x.body.uploadError()
	switch clientErr := x.body.clientError(); {
	case x.clientAborted.Load() && !x.hasUploadAbortedClient():
		return request.ErrClientClosed
	case clientErr != nil:
		x.endWithError(endByOthers, errorlog.Info, clientErr.Error())
		return clientErr
	case uploadErr != nil && (isInterrupted || x.hasUploadAbortedClient()):
		err = uploadErr
		phase = phaseSending
	case isInterrupted:
		return request.ErrClientClosed
	}
	f := x.classifyUpstreamError(err, phase)
	x.endWithError(x.endOfError(f), errorlog.Error, f.message)
	return &request.Error{Source: request.Upstream, Status: f.status, Reason: f.message}
}

// endWithError ends the upstream side of an exchange whose response has begun, and logs why. As in nginx, that does not count
// toward max_fails.
func (x *upstreamFetch) endWithError(end responseEnd, level errorlog.Level, message string) {
	a := x.currentAttempt()
	a.ResponseTime = x.elapsed()
	x.setLogURL(a.Addr)
	if message != "" { // a body that is too large has been logged already
		x.r.LogAttemptError(level, message)
	}
	x.attemptEnded = true
	x.discardConn()
	x.endUsedAttempt(end, message)
}
