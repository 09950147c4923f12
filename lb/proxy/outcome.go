package proxy

import (
	"bytes"
	"errors"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// This file gathers the facts from which outcome.Classify decides whether an attempt was an error.

// responseEnd says how a response that was used has ended.
type responseEnd uint8

const (
	endComplete responseEnd = iota
	endByServer             // the server has broken it off, or stopped sending
	endByOthers             // the client has left, or weir has closed it
)

// classify stores the Kind of the current attempt in it and in o.
func (x *upstreamFetch) classify(o *upstream.AttemptOutcome, facts outcome.Attempt) {
	facts.IsGetOrHead = x.r.MethodID.IsGetOrHead()
	if facts.IsBrokenByServer && facts.Status != 0 {
		_, o.IsShort = x.r.UpstreamHeader.Get(request.HeaderContentLength)
		if !o.IsShort {
			facts.StreamTime = o.ResponseTime
		}
	}
	o.Kind = outcome.Classify(facts)
	o.IsUnavailable = facts.Status == http.StatusServiceUnavailable
	x.currentAttempt().Outcome = o.Kind
}

// failureFacts describes an attempt that has given the client no response.
func (x *upstreamFetch) failureFacts(f *attemptFailure) outcome.Attempt {
	x.currentAttempt().IsGRPC = x.fetcher.upstreamKind == config.KindGRPC
	if f.isRetriedStatus {
		return outcome.Attempt{Status: f.status}
	}
	isDeniedByWeir := f.retryCondition == config.NextUpstreamOnDenied
	return outcome.Attempt{IsBrokenByServer: !f.causedByClient && !f.isLocalError && !isDeniedByWeir}
}

// responseFacts describes an attempt whose response was used.
func (x *upstreamFetch) responseFacts(end responseEnd) outcome.Attempt {
	facts := outcome.Attempt{Status: x.statusLine.Status, IsBrokenByServer: end == endByServer}
	if facts.Status != http.StatusOK || !x.isGRPC() {
		return facts
	}
	a := x.currentAttempt()
	a.IsGRPC = true
	code, found := x.r.UpstreamGRPCStatus()
	switch {
	case found && code == grpcDeadlineExceeded && x.hasGRPCDeadlinePassed():
		facts.Status = statusClientGone
	case found:
		facts.Status = outcome.StatusOfGRPC(code)
	case end == endComplete && x.needsGRPCStatus():
		facts.IsBrokenByServer = true
		a.Error = "upstream sent no grpc-status"
	}
	if a.Error == "" && outcome.Classify(facts) == outcome.Failed {
		a.Error = "upstream sent grpc-status " + strconv.Itoa(code)
	}
	return facts
}

// endOfError returns who has ended a response whose body failed with f.
func (x *upstreamFetch) endOfError(f *attemptFailure) responseEnd {
	isIdleStream := errors.Is(f.cause, wire.ErrTimeout) && x.mayBeSilent()
	if isIdleStream || f.causedByClient || f.isLocalError {
		return endByOthers
	}
	return endByServer
}

// streamTypes are the media types of sequences of events or records.
var streamTypes = []string{
	"text/event-stream", "application/x-ndjson", "application/stream+json", "application/json-seq", "application/jsonl",
	"multipart/x-mixed-replace",
}

// mayBeSilent reports whether the response may pause for any time, so that its timeout is weir's decision. A unary gRPC call looks like a
// stream; only a deadline shows that the caller expects an end.
func (x *upstreamFetch) mayBeSilent() bool {
	if x.isGRPC() {
		_, hasDeadline := x.grpcTimeout()
		return !hasDeadline
	}
	return slices.ContainsFunc(streamTypes, func(t string) bool { return request.EqualFold(x.responseType(), t) })
}

// responseType returns the media type of the response, without parameters.
func (x *upstreamFetch) responseType() []byte {
	contentType, _ := x.r.UpstreamHeader.Get(request.HeaderContentType)
	mediaType, _, _ := bytes.Cut(contentType, []byte(";"))
	return ascii.TrimSpace(mediaType)
}

func (x *upstreamFetch) isEventStream() bool {
	return request.EqualFold(x.responseType(), "text/event-stream")
}

const (
	grpcType             = "application/grpc"
	grpcDeadlineExceeded = 4
)

// isGRPC reports whether the response may have a gRPC status. proxy_pass can carry gRPC and gRPC-Web too.
func (x *upstreamFetch) isGRPC() bool {
	if x.fetcher.upstreamKind == config.KindGRPC {
		return true
	}
	if x.r.MethodID != request.MethodPost {
		return false
	}
	contentType, _ := x.r.UpstreamHeader.Get(request.HeaderContentType) // every POST pays for this, so the value is not parsed
	return bytes.HasPrefix(contentType, []byte(grpcType))
}

// needsGRPCStatus reports whether the response is incomplete without a gRPC status. gRPC-Web has it in the body.
func (x *upstreamFetch) needsGRPCStatus() bool {
	mediaType, _, _ := bytes.Cut(x.responseType(), []byte("+"))
	return string(mediaType) == grpcType && x.r.MethodID == request.MethodPost
}

// hasGRPCDeadlinePassed reports whether the call has lasted as long as its caller wanted to wait. Like a client that leaves, that is not
// the server's error.
func (x *upstreamFetch) hasGRPCDeadlinePassed() bool {
	timeout, ok := x.grpcTimeout()
	return ok && time.Since(x.r.Start) >= timeout
}

func (x *upstreamFetch) grpcTimeout() (timeout time.Duration, ok bool) {
	value, _ := x.r.Header.Find([]byte("grpc-timeout"))
	return parseGRPCTimeout(value)
}

var grpcTimeoutUnits = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// parseGRPCTimeout parses a number and a unit. ok is false if that is invalid, or longer than a time.Duration.
func parseGRPCTimeout(value []byte) (timeout time.Duration, ok bool) {
	if len(value) == 0 {
		return 0, false
	}
	unit := grpcTimeoutUnits[value[len(value)-1]]
	n, err := strconv.ParseUint(string(value[:len(value)-1]), 10, 32)
	if err != nil || unit == 0 || time.Duration(n) > math.MaxInt64/unit {
		return 0, false
	}
	return time.Duration(n) * unit, true
}
