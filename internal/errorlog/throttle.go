package errorlog

import (
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	throttleWindow  = 10 * time.Minute // period over which a Throttle counts and limits log messages
	maxThrottleKeys = 1024             // distinct message keys that one Throttle tracks
	// Log lines per rejection reason and throttleWindow; a per-host limit is not enough, as addresses can be spoofed.
	maxLinesPerRejectionReason = 10
)

// Throttle rate-limits repeated log messages by key. The zero value is ready to use and safe for concurrent use.
type Throttle struct {
	mu         sync.Mutex
	stateByKey map[string]*throttleState
}

// throttleState counts the messages for one key in the current window.
type throttleState struct {
	windowStart     time.Time
	loggedCount     int
	suppressedCount int
}

// Allow reports whether a message for key may be logged, given a limit per ten minutes, and how many messages were
// suppressed before it.
func (r *Throttle) Allow(key string, limit int) (suppressed int, ok bool) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.stateByKey[key]
	if t == nil || now.Sub(t.windowStart) >= throttleWindow {
		if t != nil {
			suppressed = t.suppressedCount
		}
		if r.stateByKey == nil || len(r.stateByKey) >= maxThrottleKeys {
			r.stateByKey = map[string]*throttleState{}
		}
		t = &throttleState{windowStart: now}
		r.stateByKey[key] = t
	}
	if t.loggedCount >= limit {
		t.suppressedCount++
		return 0, false
	}
	t.loggedCount++
	return suppressed, true
}

// SuppressedCountSuffix returns the text to append to a log message to say how many similar ones were suppressed, or "" if
// none were.
func SuppressedCountSuffix(suppressed int) string {
	if suppressed == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d similar messages suppressed)", suppressed)
}

// RejectionLogThrottle formats and rate-limits log messages about rejected unauthenticated senders. The zero value is
// ready to use and safe for concurrent use.
type RejectionLogThrottle struct{ perHost, perReason Throttle }

// Message returns the log message for traffic rejected from an address, with or without a port, or "" if the message is
// suppressed.
func (r *RejectionLogThrottle) Message(from, reason string) string {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	suppressedForHost, first := r.perHost.Allow(host+" "+reason, 1)
	if !first {
		return ""
	}
	suppressedForReason, ok := r.perReason.Allow(reason, maxLinesPerRejectionReason)
	if !ok {
		return ""
	}
	return fmt.Sprintf("rejected traffic from %s: %s%s", from, reason, SuppressedCountSuffix(suppressedForHost+suppressedForReason))
}

// writeErrorReportInterval is how often nginx repeats the report of a log that cannot be written.
const writeErrorReportInterval = time.Minute

// WriteErrorLimiter rate-limits the reports of a full disk or an unreachable syslog server. The zero value is ready to
// use and safe for concurrent use.
type WriteErrorLimiter struct {
	mu         sync.Mutex
	lastReport time.Time
}

// Allow reports whether an error may be reported now.
func (l *WriteErrorLimiter) Allow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.lastReport.IsZero() && time.Since(l.lastReport) < writeErrorReportInterval {
		return false
	}
	l.lastReport = time.Now()
	return true
}
