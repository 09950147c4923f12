package health

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// Reason says why a health check failed.
type Reason uint8

// Failure reasons.
const (
	ReasonNone        Reason = iota // the check passed
	ReasonRefused                   // connection refused
	ReasonUnreachable               // any other connection error
	ReasonTimeout
	ReasonTLS       // the handshake failed
	ReasonClosed    // the connection was closed or reset
	ReasonMalformed // the response violates the protocol
	ReasonStatus    // this and the next two: the response does not match
	ReasonHeader
	ReasonBody
	ReasonRequire // a variable is empty or "0"
	ReasonService // the gRPC service is not SERVING
	ReasonPassive // client requests failed
)

// String returns a one-word name for r.
func (r Reason) String() string {
	names := [...]string{"none", "refused", "unreachable", "timeout", "tls", "closed", "malformed", "status", "header", "body",
		"require", "service", "passive"}
	if int(r) < len(names) {
		return names[r]
	}
	return fmt.Sprintf("reason %d", r) // reported by a node with a newer version
}

// Result is the outcome of one probe.
type Result struct {
	Reason  Reason // ReasonNone if it passed
	Detail  string // optional extra text for the log
	Latency time.Duration
}

// Passed reports whether the probe succeeded.
func (f Result) Passed() bool { return f.Reason == ReasonNone }

// describe returns the log text for a failure.
func (f Result) describe() string {
	if f.Detail == "" {
		return f.Reason.String()
	}
	return f.Reason.String() + ": " + f.Detail
}

// Status is one node's view of a peer.
type Status uint8

// Peer statuses.
const (
	StatusUnknown Status = iota // not enough probes yet
	StatusUp
	StatusSuspect // up, but the last check failed
	StatusDown
)

// String returns a one-word name for s.
func (s Status) String() string {
	names := [...]string{"unknown", "up", "suspect", "down"}
	if int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("status %d", s)
}

// Report is one node's combined result of all checks of one peer. Reports from the same node are ordered by Boot, then
// Seq.
type Report struct {
	Peer    upstream.PeerID
	Node    string // the sender; empty for this node
	Boot    uint64 // identifies the sender's process
	Seq     uint64 // increases with each report from that process
	Status  Status
	Reason  Reason        // set for StatusSuspect and StatusDown
	Since   time.Time     // when it was observed, or confirmed at another node's request
	Latency time.Duration // of the probe that triggered the report
}
