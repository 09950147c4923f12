package config

import "time"

// Upstream is one upstream block.
type Upstream struct {
	Pos       Pos
	Name      string
	Stream    bool   `fingerprint:"omitzero"` // declared in the stream block
	Zone      string // empty if none
	ZoneSize  int64  // 0 if specified elsewhere or not at all
	Method    Method
	Servers   []UpstreamServer // in source order
	Keepalive Keepalive

	Queue             Queue
	CheckFirst        bool // has a mandatory health_check, which new servers must pass first
	Sticky            Sticky
	StickyAcceptNginx FlagMode // FlagDefault inherits from the http block

	State    string // absolute path of the state file; empty if the servers are in the block
	StatePos Pos

	// The effective resolver settings: the upstream's own or, if it has a zone, those of the http block.
	Resolver        *Resolver
	ResolverTimeout time.Duration
}

// UpstreamServer is one server line of an upstream, with its parsed address.
type UpstreamServer struct {
	Pos     Pos
	Address string // as written: "host:port", "host", "[v6]:port", "unix:/path"
	Host    string // without port and brackets; empty for Unix
	Port    uint16 // 80 by default
	PortSet bool   // the port was specified
	Unix    string // path of a unix socket
	ServerParams
	Resolve bool
	Service string
}

// Keepalive holds the keepalive* directives of an upstream.
type Keepalive struct {
	Connections int  // maximum idle connections; 0 disables keepalive
	Written     bool // keepalive was specified; otherwise weir sizes the pool itself
	Local       bool // do not share idle connections between locations
	Requests    int
	Time        time.Duration
	Timeout     time.Duration
}

// Queue configures the queue in which requests wait while no server is available.
type Queue struct {
	Pos     Pos
	Length  int // 0 disables the queue
	Timeout time.Duration
}

// StickyKind is a session persistence method.
type StickyKind uint8

// The forms of sticky.
const (
	NotSticky StickyKind = iota
	StickyCookieKind
	StickyRouteKind
	StickyLearnKind
)

// String returns the name used in the configuration.
func (k StickyKind) String() string {
	return nameOf(k, "none", "cookie", "route", "learn")
}

// Sticky is the sticky directive of an upstream.
type Sticky struct {
	Pos    Pos // zero for none
	Kind   StickyKind
	Lookup []Text // route, learn: the first non-empty value identifies the server or session
	Cookie StickyCookie
	Learn  StickyLearn
}

// StickyCookie holds the parameters of sticky cookie.
type StickyCookie struct {
	Name             string
	Lasts            bool          // expires was specified; otherwise it is a session cookie
	Expires          time.Duration // if Lasts
	Forever          bool          // expires=max
	Domain, SameSite Text          // may contain variables
	Path             string
	HTTPOnly, Secure bool
}

// StickyLearn holds the parameters of sticky learn.
type StickyLearn struct {
	Create      []Text // the first non-empty value in a response creates a session
	Zone        string
	Size        int64
	Timeout     time.Duration // since the last use
	AfterHeader bool          // learn on receiving the response header, not at the end of the body
	Sync        bool          // share sessions across the cluster
}

// StickyKey is a file with a sticky key.
type StickyKey struct {
	Pos  Pos
	File string // absolute
}
