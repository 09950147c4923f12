package errorlog

import (
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	throttleWindow    = 10 * time.Minute // period to which the limits apply
	maxThrottleKeys   = 1024             // distinct keys tracked
	maxHostsPerReason = 10               // lines per reason and window; source addresses can be spoofed
)

// Throttle rate-limits repeated log messages by key. The zero value is ready to use and safe for concurrent use.
type Throttle struct {
	mu   sync.Mutex
	keys map[string]*throttleState
}

// throttleState counts the messages for one key in the current window.
type throttleState struct {
	windowStart time.Time
	logged      int
	suppressed  int
}

// Allow reports whether a message for key may be logged, given a limit per ten minutes, and how many messages were
// suppressed before it.
func (r *Throttle) Allow(key string, limit int) (suppressed int, ok bool) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.keys[key]
	if t == nil || now.Sub(t.windowStart) >= throttleWindow {
		if t != nil {
			suppressed = t.suppressed
		}
		if r.keys == nil || len(r.keys) >= maxThrottleKeys {
			r.keys = map[string]*throttleState{}
		}
		t = &throttleState{windowStart: now}
		r.keys[key] = t
	}
	if t.logged >= limit {
		t.suppressed++
		return 0, false
	}
	t.logged++
	return suppressed, true
}

// SuppressedSuffix returns the text that reports the number of suppressed messages, or "" if it is 0.
func SuppressedSuffix(suppressed int) string {
	if suppressed == 0 {
		return ""
	}
	return fmt.Sprintf(" (and %d more since the last line about it)", suppressed)
}

// RejectionThrottle formats and rate-limits log messages about rejected unauthenticated senders. The zero value is
// ready to use and safe for concurrent use.
type RejectionThrottle struct{ hosts, reasons Throttle }

// Message returns the log message for traffic rejected from an address, with or without a port, or "" if the message is
// suppressed.
func (r *RejectionThrottle) Message(from, reason string) string {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	suppressedForHost, first := r.hosts.Allow(host+" "+reason, 1)
	if !first {
		return ""
	}
	suppressedForReason, ok := r.reasons.Allow(reason, maxHostsPerReason)
	if !ok {
		return ""
	}
	return fmt.Sprintf("refused what came from %s: %s%s", from, reason, SuppressedSuffix(suppressedForHost+suppressedForReason))
}
