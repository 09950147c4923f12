package request

import (
	"fmt"
	"runtime/debug"

	"github.com/weir-lb/weir/lb/errorlog"
)

// ErrorSource identifies the side that caused an error.
type ErrorSource uint8

// ErrorSource values.
const (
	Internal ErrorSource = iota
	Downstream
	Upstream
)

// Error describes a failed request: the source of the error, the status to send, and whether a retry is allowed.
type Error struct {
	Source ErrorSource
	Status int    // response status; 499 if the client disconnected
	Retry  bool   // another peer may be tried
	Reason string // message for the error log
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

// RunWithRecover calls fn, which works for r outside the request's own goroutine. A panic, which would crash the
// process there, is logged and returned as an *Error.
func (r *Request) RunWithRecover(fn func() error) (err error) {
	defer func() {
		if panicValue := recover(); panicValue != nil {
			r.Log.Logf(errorlog.Alert, r.Conn.Number, "request given up after a fault in weir: %v\n%s", panicValue, debug.Stack())
			err = &Error{Source: Internal, Status: 500, Reason: "fault in weir"}
		}
	}()
	return fn()
}
