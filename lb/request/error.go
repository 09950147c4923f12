package request

import (
	"fmt"
	"runtime/debug"

	"github.com/weir-lb/weir/internal/errorlog"
)

// ErrorSource identifies the side that caused an error.
type ErrorSource uint8

// ErrorSource values.
const (
	Internal ErrorSource = iota
	Downstream
	Upstream
)

// Error describes a failed request: the source of the error and the status to send.
type Error struct {
	Source ErrorSource
	Status int    // response status; 499 if the client disconnected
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

// RunWithRecover calls fn and recovers from a panic, which it logs and returns as an *Error. Use it in extra goroutines
// started for r, where a panic would otherwise crash the process.
func (r *Request) RunWithRecover(fn func() error) (err error) {
	defer func() {
		if panicValue := recover(); panicValue != nil {
			r.Log.Logf(errorlog.Alert, r.Conn.Number, "panic serving request: %v\n%s", panicValue, debug.Stack())
			err = &Error{Source: Internal, Status: 500, Reason: "internal error (panic)"}
		}
	}()
	return fn()
}
