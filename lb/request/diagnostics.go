package request

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// SlowWait is the shortest wait for an upstream server that counts as slow.
const SlowWait = 100 * time.Millisecond

// maxExtraAttempts bounds the memory of a page with thousands of subrequests.
const maxExtraAttempts = 10

// Diagnostics holds what the trace of a request needs beyond its Attempts. It is immutable, because the goroutines that send a body
// may log too.
type Diagnostics struct {
	// The first and the last message of level error or above that belongs to no attempt, even if no log accepts that level.
	FirstError, LastError string
	ClientError           string // why the client has not finished the request or the response
	ExtraAttempts         []ExtraAttempt
}

// ExtraAttempt is a failed or slow attempt that the $upstream_… variables omit: that of a subrequest, or one that was repeated at the
// same server.
type ExtraAttempt struct {
	Attempt
	Position int // the number of Request.Attempts that precede it
}

// Diagnostics returns those of a main request and its subrequests, or nil if there are none.
func (r *Request) Diagnostics() *Diagnostics { return r.diagnostics.Load() }

func (r *Request) updateDiagnostics(change func(Diagnostics) Diagnostics) {
	current := &r.Main().diagnostics
	for {
		old := current.Load()
		next := change(*cmp.Or(old, &Diagnostics{}))
		if current.CompareAndSwap(old, &next) {
			return
		}
	}
}

func (r *Request) recordError(message string) {
	r.updateDiagnostics(func(d Diagnostics) Diagnostics {
		d.FirstError = cmp.Or(d.FirstError, message)
		d.LastError = message
		return d
	})
}

// RecordExtraAttempt keeps an attempt of a subrequest, or an earlier try of the current attempt, if it has failed or was slow.
func (r *Request) RecordExtraAttempt(a *Attempt) {
	if !a.HasFailed() && a.WaitTime() < SlowWait {
		return
	}
	extra := ExtraAttempt{Attempt: *a, Position: len(r.Main().Attempts)}
	if r.Parent == nil {
		extra.Position--
	}
	r.updateDiagnostics(func(d Diagnostics) Diagnostics {
		kept := d.ExtraAttempts[:min(len(d.ExtraAttempts), maxExtraAttempts-1)]
		d.ExtraAttempts = append(slices.Clip(kept), extra)
		return d
	})
}

// LogAttemptError is LogError for the message that ends the current attempt. A level below error means that the client has caused it.
func (r *Request) LogAttemptError(level errorlog.Level, message string) {
	a := &r.Attempts[len(r.Attempts)-1]
	a.Error = message
	a.EndedByClient = level > errorlog.Error
	r.writeErrorLog(level, message)
}

// LogClientError logs at level info why the client has ended the request early. A trace shows that, but does not count it as a failure.
func (r *Request) LogClientError(message string) {
	r.updateDiagnostics(func(d Diagnostics) Diagnostics {
		d.ClientError = message
		return d
	})
	r.writeErrorLog(errorlog.Info, message)
}

// HasFailed reports whether the attempt has ended with a 5xx status, or with an error that the client has not caused.
func (a *Attempt) HasFailed() bool { return a.Status >= 500 || (a.Error != "" && !a.EndedByClient) }

// WaitTime returns the time in the queue and until the response header, or without one, until the end of the attempt.
func (a *Attempt) WaitTime() time.Duration {
	if a.HeaderTime < 0 {
		return max(a.QueueTime, 0) + max(a.ResponseTime, 0)
	}
	return max(a.QueueTime, 0) + a.HeaderTime
}
