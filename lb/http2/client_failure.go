package http2

import "fmt"

// A Failure is the error for an upstream request that did not complete.
type Failure struct {
	Reason string // worded for the error log
	// Malformed reports that the response violated the protocol.
	Malformed bool
	// Unprocessed reports that the peer did not process the request, so it can be retried even if it is not idempotent
	// (RFC 9113, 8.7).
	Unprocessed bool
	Reset       bool  // the peer sent RST_STREAM
	Cancelled   bool  // the peer sent RST_STREAM(CANCEL)
	Cause       error // the connection error, or nil if only the stream failed
}

// Error returns the reason.
func (f *Failure) Error() string { return f.Reason }

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Cause }

func unprocessedFailure(reason string) *Failure { return &Failure{Reason: reason, Unprocessed: true} }

func malformedFailure(reason string) *Failure { return &Failure{Reason: reason, Malformed: true} }

// resetFailure returns the Failure for a received RST_STREAM.
func resetFailure(code ErrorCode) *Failure {
	return &Failure{
		Reason:      fmt.Sprintf("upstream rejected request with error %d (%v)", uint32(code), code),
		Unprocessed: code == RefusedStream,
		Reset:       true,
		Cancelled:   code == Cancel,
	}
}
