package config

import (
	"net/netip"
	"runtime"
	"time"
)

// Config is a complete configuration, loaded from a main file and its includes. It is immutable after Load returns.
type Config struct {
	File       string // main file, absolute
	Prefix     string // base for relative log, root and temporary paths, with a trailing slash
	ConfPrefix string // base for relative include, certificate and key paths, with a trailing slash

	Main
	Cluster *Cluster // nil if there is no cluster block
	HTTP    *HTTP    // nil if there is no http block
	Stream  *HTTP    // the stream block, which reuses the http types; nil if there is none

	Texts       []Text // all arguments with variables outside stream, whether used or not
	StreamTexts []Text

	Faults   []*Error  // errors that make the configuration unusable
	Notes    []Note    // directives that have no effect or differ from nginx
	Warnings []Warning // lints and nginx's own warnings; all three lists are in source order
	Files    []File    // every file read, in the order opened
}

// File is the text of one configuration file as it was read.
type File struct {
	Name string
	Text []byte
	At   Pos // position of the first include of this file; zero for the main file
}

// Text is an unquoted, unevaluated argument that may contain variables, with the position of its directive.
type Text struct {
	Value string
	Pos   Pos
}

// IsZero reports whether the argument was not given.
func (t Text) IsZero() bool { return t.Value == "" && t.Pos.IsZero() }

// Regex is an uncompiled regular expression in PCRE syntax, without the leading tilde.
type Regex struct {
	Pattern string
	NoCase  bool
	Pos     Pos
}

// Main holds the directives of the main context and of events.
type Main struct {
	User               string        // if empty, weir does not change user
	Group              string        // defaults to User
	UserPos            Pos           // position of the user directive
	WorkerProcesses    int           // number of CPUs to use, AutoProcesses, or 0 if unset
	WorkerRlimitNofile int64         // file descriptors per worker (see Workers); 0 keeps the current limit
	WorkerShutdown     time.Duration // graceful shutdown timeout; 0 means none
	ShutdownDelay      time.Duration // delay between the quit command and closing the ports
	PID                string        // absolute path; empty for the default
	Daemon             bool          // weir's default is off, unlike nginx's
	ErrorLogs          []ErrorLog    // never empty; falls back to the default log
	Env                []Env
	Transparent        bool   // a directive binds with "transparent", which needs CAP_NET_RAW
	Data               string // absolute path of the data directory; optional
}

// AutoProcesses is "worker_processes auto".
const AutoProcesses = -1

// Workers returns the number of worker processes that nginx would run. weir is a single process, so it multiplies
// per-worker limits by this number.
func (m *Main) Workers() int {
	switch m.WorkerProcesses {
	case 0:
		return 1
	case AutoProcesses:
		return runtime.NumCPU()
	}
	return m.WorkerProcesses
}

// Env is one env directive.
type Env struct {
	Name  string
	Value string
	Set   bool // a value was specified; otherwise the inherited value is kept
}

// ErrorLog is one error_log directive.
type ErrorLog struct {
	Pos    Pos
	Path   string  // absolute; empty for Stderr and Syslog
	Stderr bool    // the standard error stream
	Syslog *Syslog // nil unless the target is syslog:
	Level  string  // debug info notice warn error crit alert emerg
}

// Syslog is a syslog: target of access_log or error_log.
type Syslog struct {
	Server   string // "host:port" (default port 514) or "unix:/path"
	Facility string // local7 by default
	Severity string // info by default; access_log only
	Tag      string // "nginx" by default
	NoHost   bool   // omit the hostname field
}

// HTTP is the http block.
type HTTP struct {
	Pos Pos
	Settings
	ServerSettings
	GeoIPSettings  `fingerprint:"omitzero"`
	KeyvalSettings `fingerprint:"omitzero"`

	Servers      []*Server
	Upstreams    []*Upstream
	Maps         []*Map
	Geos         []*Geo
	SplitClients []*SplitClients
	Matches      []*Match     // match blocks for health checks
	LogFormats   []*LogFormat // combined first, then the configured formats
	CachePaths   []*CachePath
	JWTVariables []JWTVariable  `fingerprint:"omitzero"`
	LimitZones   []*LimitZone   `fingerprint:"omitzero"`
	Trace        Trace          `fingerprint:"omitzero"`
	Stream       StreamSettings `fingerprint:"omitzero"` // stream block only

	StickyKeys        []StickyKey // the first key is used to encrypt
	StickyAcceptNginx FlagMode
}

// ServerSettings holds the settings that servers inherit from http but locations do not. They are needed before the
// location is known.
type ServerSettings struct {
	TLS                    TLS
	HTTP2                  HTTP2
	ClientHeaderTimeout    time.Duration
	ClientHeaderBufferSize int64
	LargeHeaderBuffers     Buffers // large_client_header_buffers
	MaxHeaders             int     // maximum number of request headers
	IgnoreInvalidHeaders   bool
	UnderscoresInHeaders   bool
	MergeSlashes           bool
}

// Buffers is a buffer count and the size of each buffer in bytes.
type Buffers struct {
	Number int
	Size   int64
}

// Server is one server block of http.
type Server struct {
	Pos       Pos
	*Settings // may be shared with other blocks; Clone before changing
	ServerSettings

	Listens   []Listen     // at least one
	Names     []ServerName // at least one; the first is $server_name
	Locations []*Location  // in source order
	Rewrite   []Instruction
	TryFiles  *TryFiles // for requests that match no location
	QUIC      Pos       `fingerprint:"omitzero"` // position of "listen … quic", which is omitted from Listens

	StatusZone string       `fingerprint:"omitzero"` // zone that counts the server's requests; optional
	Stream     StreamServer `fingerprint:"omitzero"` // stream servers only

	Tunnel   *ProxyPass `fingerprint:"omitzero"` // for requests that match no location
	Connects bool       `fingerprint:"omitzero"` // the server contains a tunnel_pass
}

// NameKind is the form of a server name.
type NameKind uint8

// Forms of a server name.
const (
	NameExact    NameKind = iota // example.com, or empty for "no Host"
	NameLeading                  // *.example.com
	NameTrailing                 // www.example.*
	NameDot                      // .example.com: the name itself and all subdomains
	NameRegex                    // ~^www\d+\.example\.com$
)

// ServerName is one argument of server_name.
type ServerName struct {
	Pos  Pos
	Kind NameKind
	Name string // lower case, including the asterisk or dot; for a regex, the text after the tilde
}

// Listen is one listen directive, or one port of a range.
type Listen struct {
	Pos  Pos
	Text string // the address as written

	Addr netip.AddrPort // invalid for Unix and for Host
	Host string         // a name to be resolved, with Port; empty otherwise
	Port uint16
	Unix string // path of a unix socket; empty otherwise

	DefaultServer bool
	SSL           bool
	HTTP2         bool // deprecated parameter
	ProxyProtocol bool
	UDP           bool `fingerprint:"omitzero"`
	Options       ListenOptions
	OptionsSet    bool // socket options were specified; they apply to the address, across servers
}

// ListenOptions holds the socket options of a listen directive.
type ListenOptions struct {
	Bind      bool
	Backlog   int // 511 by default
	RcvBuf    int64
	SndBuf    int64
	FastOpen  int // -1: off
	Deferred  bool
	ReusePort bool
	IPv6Only  bool // on by default
	Multipath bool
	KeepAlive KeepAliveOption
}

// KeepAliveOption is the so_keepalive parameter of listen.
type KeepAliveOption struct {
	Mode     FlagMode
	Idle     time.Duration // 0 uses the system default
	Interval time.Duration
	Count    int
}

// FlagMode is a tri-state flag: default, on or off.
type FlagMode uint8

// Values of a FlagMode.
const (
	FlagDefault FlagMode = iota
	FlagOn
	FlagOff
)

// MatchKind specifies how a location's pattern is matched.
type MatchKind uint8

// Kinds of location. MatchIf and MatchLimitExcept are the nameless bodies of
// if and limit_except blocks.
const (
	MatchPrefix      MatchKind = iota // location /x
	MatchExact                        // location = /x
	MatchNoRegex                      // location ^~ /x
	MatchRegex                        // location ~ x
	MatchRegexNoCase                  // location ~* x
	MatchNamed                        // location @x
	MatchIf
	MatchLimitExcept
)

// String returns the location modifier, or the name of the block.
func (k MatchKind) String() string {
	return nameOf(k, "prefix", "=", "^~", "~", "~*", "@", "if", "limit_except")
}

// Location is one location block, or the body of an if or limit_except block,
// which nginx treats as a nameless location.
type Location struct {
	Pos       Pos
	Kind      MatchKind
	Pattern   string // path, regex without tilde, or name with its @
	*Settings        // may be shared with other blocks; Clone before changing

	Locations   []*Location
	Rewrite     []Instruction // set, if, rewrite, return and break, in source order
	TryFiles    *TryFiles
	LimitExcept *LimitExcept

	// The content handler. At most one is set: the last one specified. Bodies of if and limit_except inherit it.
	// Without one, static files are served.
	Proxy      *ProxyPass
	StubStatus bool
	Ready      bool            `fingerprint:"omitzero"` // readiness probe
	Live       bool            `fingerprint:"omitzero"` // liveness probe
	EmptyGIF   bool            `fingerprint:"omitzero"`
	Films      PseudoStreaming `fingerprint:"omitzero"`
	API        APIAccess       `fingerprint:"omitzero"`
	Metrics    bool            `fingerprint:"omitzero"`
	Dashboard  bool            `fingerprint:"omitzero"`

	HealthChecks []HealthCheck // for Proxy's upstream

	Pending  string // always empty; kept so that the fingerprint matches that of older binaries
	Internal bool
}

// LimitExcept is a limit_except block: its body applies to every other method.
type LimitExcept struct {
	Pos     Pos
	Methods []string // upper case; GET implies HEAD
	Body    *Location
}

// TryFiles is a try_files directive.
type TryFiles struct {
	Pos   Pos
	Files []Text // tested in order; a trailing slash tests for a directory
	Code  int    // set if the last argument is =code
	Last  Text   // otherwise the internal redirect target: a URI or @name
}
