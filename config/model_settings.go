package config

import (
	"net/netip"
	"time"
)

// Settings holds the settings inherited from http through server to location, if and limit_except. A copy shares its
// lists with the original, so lists must be replaced, never modified in place.
type Settings struct {
	Root        Root
	Symlinks    Symlinks `fingerprint:"omitzero"`
	Index       []Text   // index.html by default
	DefaultType string
	Types       map[string]string // maps a lower-case file extension, without the dot, to a media type

	ErrorPages          []ErrorPage
	RecursiveErrorPages bool
	AccessRules         []AccessRule // allow and deny in order
	SatisfyAny          bool
	RealIP              RealIP
	SubrequestSettings  `fingerprint:"omitzero"`
	AuthSettings        `fingerprint:"omitzero"`

	ClientMaxBodySize        int64 // 0: unlimited
	ClientBodyBufferSize     int64
	ClientBodyTimeout        time.Duration
	ClientBodyTempPath       TempPath
	ClientBodyInSingleBuffer bool
	BodyFile                 BodyFile `fingerprint:"omitzero"`

	HTTP2ChunkSize          int64
	SendTimeout             time.Duration
	KeepaliveTimeout        time.Duration // 0 turns keep-alive off
	KeepaliveHeader         time.Duration // second argument of keepalive_timeout; 0 omits the Keep-Alive header
	KeepaliveMinTimeout     time.Duration
	KeepaliveTime           time.Duration
	KeepaliveRequests       int
	KeepaliveDisable        []string // none, msie6, safari
	LingeringClose          Lingering
	LingeringTime           time.Duration
	LingeringTimeout        time.Duration
	ResetTimedoutConnection bool

	ServerTokens            Text // on, off, build or text with variables
	ServerNameInRedirect    bool
	PortInRedirect          bool
	AbsoluteRedirect        bool
	ETag                    bool
	IfModifiedSince         ModifiedSince
	MaxRanges               int // -1: unlimited; 0: ranges off
	ChunkedTransferEncoding bool

	FilterSettings
	Listing       `fingerprint:"omitzero"`
	UserID        UserID   `fingerprint:"omitzero"`
	Browsers      Browsers `fingerprint:"omitzero"`
	LimitSettings `fingerprint:"omitzero"`
	Film          MP4Settings `fingerprint:"omitzero"`
	EarlyHints    []Text      // forward 103 responses if all are non-empty and not "0"

	LocationZone string `fingerprint:"omitzero"` // status zone that counts the location's requests; optional

	LogNotFound bool
	AccessLogs  []AccessLog // empty: off
	ErrorLogs   []ErrorLog  // never empty inside http

	Resolver        *Resolver // nil if none is set
	ResolverTimeout time.Duration

	ProxySettings *ProxySettings
	GRPCSettings  *ProxySettings

	TunnelSettings *ProxySettings `fingerprint:"omitzero"` // nil if no tunnel_* directive applies
}

// BodyFile is the value of client_body_in_file_only.
type BodyFile uint8

// Values of client_body_in_file_only.
const (
	BodyFileOff   BodyFile = iota // bodies are in memory or in anonymous files
	BodyFileOn                    // each body is saved to a file that is kept
	BodyFileClean                 // the file is removed when the request ends
)

// Root is the directory of root or alias.
type Root struct {
	Path  Text // absolute unless it begins with a variable
	Alias bool
	// Prefix is the location path which an alias replaces. It is empty in a
	// regex location, where Path is the whole file name.
	Prefix string
}

// Lingering is the value of lingering_close.
type Lingering uint8

// Values of lingering_close.
const (
	LingeringOff Lingering = iota
	LingeringOn
	LingeringAlways
)

// ModifiedSince is the value of if_modified_since.
type ModifiedSince uint8

// Values of if_modified_since.
const (
	ModifiedSinceOff ModifiedSince = iota
	ModifiedSinceExact
	ModifiedSinceBefore
)

// TempPath is a directory of temporary files with up to three levels of
// subdirectories; a level is the length of a directory's name, 0 for none.
type TempPath struct {
	Pos    Pos
	Path   string // absolute
	Levels [3]int
}

// ErrorPage is the error_page entry for one status code. The first entry for a code wins.
type ErrorPage struct {
	Pos  Pos
	Code int
	// Response is the status code to send: 0 keeps the original, and -1 uses the page's own status ("=" without a
	// number).
	Response int
	Page     Text // URI, URL or @name
}

// AccessRule is one allow or deny.
type AccessRule struct {
	Pos    Pos
	Allow  bool
	All    bool
	Unix   bool         // clients of unix sockets
	Prefix netip.Prefix // if neither All nor Unix
}

// RealIP holds set_real_ip_from, real_ip_header and real_ip_recursive.
type RealIP struct {
	From      []RealIPSource
	Header    string // X-Real-IP by default; "proxy_protocol" uses the PROXY header
	Recursive bool
}

// RealIPSource is a trusted address.
type RealIPSource struct {
	Pos    Pos
	Unix   bool
	Prefix netip.Prefix // if neither Unix nor Host
	Host   string       // a name to be resolved at load
}

// AccessLog is one access_log.
type AccessLog struct {
	Pos    Pos
	Path   Text    // absolute unless it begins with a variable; empty with Syslog
	Syslog *Syslog // nil unless the target is syslog:
	Format string  // name of a LogFormat
	Buffer int64   // bytes; 0: unbuffered
	Flush  time.Duration
	Gzip   int  // compression level; 0: none
	If     Text // always log if zero
}

// Escape is the escape parameter of log_format.
type Escape uint8

// Values of the escape parameter.
const (
	EscapeDefault Escape = iota
	EscapeJSON
	EscapeNone
)

// LogFormat is one log_format.
type LogFormat struct {
	Pos    Pos
	Name   string
	Escape Escape
	Format Text // the arguments, concatenated
}

// Resolver is a resolver directive.
type Resolver struct {
	Pos     Pos
	Servers []string      // "address:port" or "name:port"; default port 53
	Valid   time.Duration // 0 uses the records' TTL
	NoIPv4  bool
	NoIPv6  bool

	// StatusZone names the zone that counts DNS queries, or is empty.
	StatusZone string
	// KeepNotFound keeps an upstream's servers when their name resolves to NXDOMAIN.
	KeepNotFound bool
}

// Map is a map or num_map block.
type Map struct {
	Pos       Pos
	Name      string // variable, without $
	Source    Text
	Default   Text
	Hostnames bool
	Volatile  bool
	Entries   []MapEntry // in source order, excluding default
	Numeric   bool       `fingerprint:"omitzero"` // num_map: the keys are numbers
}

// MapEntry is one line of a map block.
type MapEntry struct {
	Pos   Pos
	Key   string // lower case for plain keys, which match case-insensitively
	Regex *Regex // nil for a plain key
	Value Text

	Low, High uint64 `fingerprint:"omitzero"` // num_map only: the range that the entry matches
}

// Geo is a geo block.
type Geo struct {
	Pos       Pos
	Name      string // variable, without $
	Source    Text   // variable holding an address; the client's address if zero
	Default   string
	Ranges    bool
	Proxies   []netip.Prefix
	Recursive bool
	Volatile  bool       `fingerprint:"omitzero"`
	Entries   []GeoEntry // with deletions applied; where ranges overlap, the later one wins
}

// GeoEntry is a network, or with ranges a range of addresses, and its value.
type GeoEntry struct {
	Pos    Pos
	Prefix netip.Prefix // without ranges
	Low    netip.Addr   // with ranges
	High   netip.Addr
	Value  string
}

// SplitClients is a split_clients block.
type SplitClients struct {
	Pos    Pos
	Name   string // variable, without $
	Source Text
	Parts  []SplitPart
}

// SplitPart is one line of a split_clients block.
type SplitPart struct {
	Pos     Pos
	Percent int // in hundredths of a percent; 0 for the rest ("*")
	Value   Text
}
