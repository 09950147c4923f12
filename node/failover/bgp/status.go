package bgp

import (
	"net/netip"
	"time"
)

// The states of a session, named as in RFC 4271.
const (
	StateIdle        = "idle" // waiting for the next attempt
	StateConnect     = "connect"
	StateOpenSent    = "open_sent"
	StateOpenConfirm = "open_confirm"
	StateEstablished = "established"
)

// The reasons why a session has failed.
const (
	ReasonConnect      = "connect"      // no TCP connection was made
	ReasonClosed       = "closed"       // the connection broke
	ReasonHoldTimer    = "hold_timer"   // the neighbor was silent for the hold time
	ReasonNotification = "notification" // the neighbor reported an error, or ended the session
	ReasonProtocol     = "protocol"     // a message of the neighbor was malformed or unacceptable
)

// SessionStatus describes the session with one neighbor.
type SessionStatus struct {
	Neighbor string    `json:"neighbor"`
	AS       uint32    `json:"as"`
	State    string    `json:"state"` // idle, connect, open_sent, open_confirm or established
	Since    time.Time `json:"since"` // when the session was last established or lost
	// Announced lists the addresses that the neighbor has a route for.
	Announced []netip.Addr `json:"announced"`
	// WithdrawnReason is why an established session does not announce all of its addresses, or empty.
	WithdrawnReason string        `json:"withdrawn_reason,omitempty"`
	Errors          uint64        `json:"errors"` // failed attempts and lost sessions
	LastError       *SessionError `json:"last_error,omitempty"`
}

// IsEstablished reports whether the session is up.
func (s *SessionStatus) IsEstablished() bool { return s.State == StateEstablished }

// SessionError is why an attempt has failed or a session has ended.
type SessionError struct {
	Time   time.Time `json:"time"`
	Reason string    `json:"reason"` // connect, closed, hold_timer, notification or protocol
	Text   string    `json:"text"`
}

// Error implements error.
func (e *SessionError) Error() string { return e.Text }
