package request

import (
	"fmt"
	"runtime/debug"

	"github.com/weir-lb/weir/lb/errorlog"
)

// Source tells which side an error came from.
type Source uint8

// The sources.
const (
	Internal Source = iota
	Downstream
	Upstream
)

// Error is a failure of one request: where it came from, what to answer and
// whether the request may be tried once more.
type Error struct {
	Source Source
	Status int    // what the client is told; 499: it is gone
	Retry  bool   // another peer may be tried
	Reason string // in the words of the error log
	Cause  error
}

// Error returns the text for the log.
func (e *Error) Error() string {
	if e.Cause == nil {
		return e.Reason
	}
	return fmt.Sprintf("%s (%v)", e.Reason, e.Cause)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// Survive does work for a request on another goroutine than its own. A fault in weir itself, which would end the process there, is
// logged and returned as an *Error.
func (r *Request) Survive(work func() error) (err error) {
	defer func() {
		if fault := recover(); fault != nil {
			r.Log.Logf(errorlog.Alert, r.Conn.Number, "request given up after a fault in weir: %v\n%s", fault, debug.Stack())
			err = &Error{Source: Internal, Status: 500, Reason: "fault in weir"}
		}
	}()
	return work()
}
