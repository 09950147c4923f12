package config

import "time"

// HealthCheck is one health_check of a location.
type HealthCheck struct {
	Pos       Pos
	Interval  time.Duration // between the starts of two checks of a server
	Jitter    time.Duration // maximum random delay of a check
	Fails     int           // consecutive failures that mark a server unhealthy
	Passes    int           // consecutive passes that mark a server healthy
	URI       string
	Match     *Match // expected response; if nil, any status from 200 to 399
	MatchName string
	Port      uint16 // 0 uses the server's port

	Local      bool // in a cluster, every node checks every server
	Mandatory  bool // a new server gets no requests before its first check has passed
	Persistent bool // servers that were healthy before a reload need not pass again

	GRPC        bool   // use the gRPC health checking protocol
	GRPCService string // empty checks the whole server
	GRPCStatus  int    // status expected from a service without that protocol; 0 requires the protocol

	UDP bool `fingerprint:"omitzero"` // stream only: check with a datagram instead of a connection

	KeepaliveTime time.Duration // how long checks reuse a connection; 0 disables reuse
}

// Match is a match block: the tests that a health check response must pass.
type Match struct {
	Pos     Pos
	Name    string
	Status  *MatchStatus // nil: any
	Headers []MatchHeader
	Body    *MatchBody    // nil: any
	Require []Text        // none may be empty or "0"
	Session *MatchSession `fingerprint:"omitzero"` // stream only; replaces the other tests
}

// MatchSession is a stream match block: the bytes to send and the bytes to expect.
type MatchSession struct {
	Send, Expect string
	Regex        *Regex // instead of Expect
}

// MatchStatus is the status test of a match block.
type MatchStatus struct {
	Not    bool // the status must be outside all ranges
	Ranges []StatusRange
}

// StatusRange is an inclusive range of status codes.
type StatusRange struct{ First, Last int }

// MatchOp is the operator of a header test.
type MatchOp uint8

// Header test operators. All except MatchAbsent require the header to be present.
const (
	MatchPresent  MatchOp = iota // header Name
	MatchAbsent                  // header ! Name
	MatchEqual                   // header Name = value
	MatchNotEqual                // header Name != value
	MatchLike                    // header Name ~ regex
	MatchNotLike                 // header Name !~ regex
)

// String returns the operator as written in the configuration.
func (o MatchOp) String() string { return nameOf(o, "present", "!", "=", "!=", "~", "!~") }

// MatchHeader is one header test of a match block.
type MatchHeader struct {
	Pos   Pos
	Name  string
	Op    MatchOp
	Value string // MatchEqual, MatchNotEqual
	Regex *Regex // MatchLike, MatchNotLike
}

// MatchBody is the body test of a match block.
type MatchBody struct {
	Not   bool
	Regex Regex
}
