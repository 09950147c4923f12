package request

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lestrrat-go/strftime"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/variable"
)

// Version is an HTTP version, encoded as 10*major + minor.
type Version uint8

// Supported HTTP versions.
const (
	HTTP09 Version = 9
	HTTP10 Version = 10
	HTTP11 Version = 11
	HTTP20 Version = 20
	HTTP30 Version = 30
)

// Multiplexed reports whether requests of this version are streams on a shared connection.
func (v Version) Multiplexed() bool { return v >= HTTP20 }

// Request holds the state of one request and its response. It is used by one goroutine at a time.
//
// With hundreds of active requests, each has left the CPU cache by the time its response arrives. The fields that every request
// uses are therefore adjacent, here and in Metadata, and those of optional features come last.
type Request struct {
	Metadata
	Header   Header // the request headers as the client sent them
	Body     Body
	Response Response
	Attempts []Attempt

	LimitConnSlots    []zone.Slot // limit_conn slots held by the request
	attachedResources []Resource
	diagnostics       atomic.Pointer[Diagnostics]
	arena             variable.Arena
	evalBudget        variable.EvalBudget // limits on variable evaluation; subrequests use the main request's instead

	// UpstreamHeader and UpstreamTrailers belong to the last upstream response ($upstream_http_NAME,
	// $upstream_trailer_NAME).
	UpstreamHeader, UpstreamTrailers Header

	cachedVars []variable.CachedValue // empty until the first use; see varSlots
	Captures   Captures
	// DisconnectProbe lets other requests find out that an HTTP/1 client with a limit_conn slot has disconnected.
	DisconnectProbe    DisconnectProbe
	lastPathRegexMatch *cachedPathMatch // cache for MatchPathRegex, reused across requests
	waits              *waitLog         // nil until the request has had to wait; it is one of the attached resources
}

// Resource is something that a request holds until it ends.
type Resource interface {
	// Release is called once, after the last use of the request's ResponseWriter.
	Release()
}

// Attach registers res to be released when the request ends, for whatever reason.
func (r *Request) Attach(res Resource) { r.attachedResources = append(r.attachedResources, res) }

// Attached returns the attached resources. The result is read-only.
func (r *Request) Attached() []Resource { return r.attachedResources }

// Release releases all attached resources.
func (r *Request) Release() {
	for i, res := range r.attachedResources {
		r.attachedResources[i] = nil
		res.Release()
	}
	r.attachedResources = r.attachedResources[:0]
}

// Metadata groups the fields of a Request that own no reusable memory, so that they can be zeroed in one assignment.
type Metadata struct {
	Conn        *client.ConnInfo
	Out         ResponseWriter
	Log         *errorlog.Logger // the location's error log
	Parent      *Request         // the request that issued this subrequest, or nil for a client request
	Explanation *Explanation     // set only for `weir explain` (dry run)
	Observer    Observer         // notified of upstream attempts; nil unless the request is traced
	Start       time.Time

	// The client address after realip. Initially it is Conn's.
	ClientAddrText []byte
	Client         netip.Addr
	ClientPort     uint16

	// The following fields are set by the parser, as received from the client.
	RequestLine Span // the request line without its terminator
	Method      Span
	Target      Span // the request target's path and query ($request_uri)
	Scheme      Span // set only for an absolute-form target
	HostRaw     Span // host[:port] from an absolute-form target or the Host header
	// HostName is HostRaw without the port and trailing dot. HostHasUpper is true if it contains upper-case letters.
	HostName     Span
	HostHasUpper bool
	Version      Version
	EarlyData    bool     // received before the TLS handshake completed (0-RTT), so it may be a replay
	MethodID     MethodID // MethodOther unless the method needs special handling
	HeaderLength int64    // size of the request line and headers, in bytes

	// The following fields change how the response is fetched and sent.
	ErrorPageStatusOverride int // if not 0, the status with which an error page is sent, instead of the page's own
	// LimitRateBytesPerSec is `limit_rate` in bytes per second (0 means unlimited), and LimitRateAfterBytes is `limit_rate_after` in
	// bytes. LimitRateOverridden is true if `set $limit_rate` or X-Accel-Limit-Rate overrides the directive.
	LimitRateBytesPerSec, LimitRateAfterBytes int64
	LimitRateOverridden                       bool
	FetchOptions                              FetchOptions

	// The following fields are set by routing.
	Host                 []byte // lower case, no port ($host)
	Path                 []byte // decoded and normalized ($uri)
	Args                 []byte // the query without "?" ($args)
	NamedLocation        []byte // target of an internal redirect to a named location
	NumInternalRedirects int    // internal redirects and rewrites so far
	URIChanged           bool   // a rewrite or internal redirect has changed the URI, so it differs from the received Target
	RewrittenWithBreak   bool   // `rewrite … break` changed Path, so it may lack the location's prefix
	Pipelined            bool   // arrived together with the previous request ($pipe)
	Internal             bool   // true after an internal redirect
	RootIsAlias          bool
	Root                 *variable.Template
	// AliasPrefixLen is the number of bytes of Path that an alias replaces, or -1 if the alias names the whole file
	// (regex locations).
	AliasPrefixLen int
	ServerName     []byte // the virtual server's first name ($server_name)
	Location       Location
	// Upstreams is the balancer's table of all upstreams, in which a proxy_pass with variables finds its own. It is not part of the
	// location, so that a long request can drop it.
	Upstreams any

	// ConnRequestCount is the number of requests on the connection so far, including this one.
	ConnRequestCount      uint64
	ProxyHops             uint8 // how often weir has proxied the connection to its own listeners; see connpool.Hop
	IsUDPSession          bool  // a UDP stream session: the datagrams from one client to one address
	evaluatingErrorLogTag bool  // an error_log_tag is being evaluated
	EvaluatingLimitKey    bool  // the key of limit_req or limit_conn is being evaluated

	LimitReqStatus, LimitConnStatus zone.Outcome // results of limit_req and limit_conn; main request only
	FetchFailure                    FetchFailure // why the last Fetch returned no response

	numVarSlots      int         // the number of cached values that the configuration's variables need
	shedConns        func() bool // see SetShedFunc
	SubrequestRunner SubrequestRunner
	SubrequestDepth  int // subrequest nesting depth
	// HeadersHiddenFromUpstream are the client headers that a subrequest neither sends upstream nor uses to select a cached
	// response. Variables, which are shared with the parent, still see them.
	HeadersHiddenFromUpstream HeaderSet
	// ProxyHost and ProxyPort come from proxy_pass ($proxy_host, $proxy_port).
	ProxyHost, ProxyPort []byte
	UpstreamURL          []byte // URL of the current attempt, for the error log; set by the proxy

	Refusal         Refusal
	Trace           TraceContext
	Cache           CacheInfo
	CharsetOverride []byte             // from X-Accel-Charset; overrides `charset`
	DateFormat      *strftime.Strftime // format of $date_gmt and $date_local, or nil for the default
	SSI             *SSIState          // nil until an SSI command runs
	// The charset_map that converts the response body: twice its 1-based index, plus 1 if reversed; 0 for none.
	CharsetConversionID int
}

// Reset prepares r for the next request on a connection. slots is the number of cached values that the configuration's
// variables need. Fields are cleared in place, because a temporary copy of the struct would enlarge every connection's
// stack.
func (r *Request) Reset(conn *client.ConnInfo, slots int) {
	r.Metadata = Metadata{}
	r.resetBuffers()
	r.cachedVars = r.cachedVars[:0]
	r.numVarSlots = slots
	r.Conn = conn
	r.Client = conn.Remote.Addr()
	r.ClientPort = conn.Remote.Port()
	r.ClientAddrText = conn.RemoteText
}

// resetBuffers empties the fields that own memory and keeps that memory for the next request.
func (r *Request) resetBuffers() {
	r.Header.Reset(nil)
	r.Body.reset()
	r.Attempts = r.Attempts[:0]
	r.Captures = Captures{groupOffsets: r.Captures.groupOffsets[:0]}
	r.Response.reset()
	r.UpstreamHeader.Reset(nil)
	r.UpstreamTrailers.Reset(nil)
	r.arena.Reset()
	r.evalBudget.Reset()
	if r.diagnostics.Load() != nil { // an atomic store waits for all earlier writes
		r.diagnostics.Store(nil)
	}
}

// Arena implements variable.Source.
func (r *Request) Arena() *variable.Arena { return &r.arena }

// CachedVar implements variable.Source.
func (r *Request) CachedVar(slot int) *variable.CachedValue { return &r.varSlots()[slot] }

// varSlots returns the cached values of variables. They are cleared at their first use, because most requests use none.
func (r *Request) varSlots() []variable.CachedValue {
	if len(r.cachedVars) == 0 {
		r.cachedVars = slices.Grow(r.cachedVars, r.numVarSlots)[:r.numVarSlots]
		clear(r.cachedVars)
	}
	return r.cachedVars
}

// MethodName returns the request method.
func (r *Request) MethodName() []byte {
	if r.Internal && r.MethodID == MethodGet { // an error_page redirect may have changed the received method to GET
		return []byte("GET")
	}
	return r.Header.Bytes(r.Method)
}

// URI returns the path and query as the client sent them.
func (r *Request) URI() []byte { return r.Header.Bytes(r.Target) }

// Attempt records one exchange with one peer, for the `$upstream_…` variables and the log.
type Attempt struct {
	Addr                  string        // the peer's address, or the upstream's name if no peer was available
	ServerName            string        // the upstream server's name as written in its `server` directive
	Status                int           // the upstream's response status; 0 if none was received
	QueueTime             time.Duration // time spent in the upstream's queue, or -1 if not queued
	ConnectTime           time.Duration // ConnectTime, HeaderTime and ResponseTime are -1 if that stage was not reached
	HeaderTime            time.Duration
	ResponseTime          time.Duration
	BodyWaitTime          time.Duration // how long weir has waited for the body; without the time in which a slow client held it up
	BytesSent             int64         // bytes sent to and received from the peer
	BytesReceived         int64
	BodyBytesReceived     int64 // body bytes received
	AfterInternalRedirect bool  // an internal redirect occurred since the previous attempt
	IsBackup              bool  // the peer is a backup server; set only for HTTP
	EndedByClient         bool  // the client has caused Error
	IsGRPC                bool
	Outcome               outcome.Kind // set only for HTTP
	Error                 string       // the error log's message if the response is missing or incomplete, or the gRPC error

	UpstreamStats *stats.Series // the upstream's statistics; nil for an upstream that is not named in the configuration
}

// Captures holds the groups ($1, $2, ...) of the last regular expression that matched.
type Captures struct {
	Subject      []byte
	groupOffsets []int
}

// Set stores the groups of a match, given as pairs of offsets into subject.
func (c *Captures) Set(subject []byte, pairs []int) {
	c.Subject = subject
	c.groupOffsets = append(c.groupOffsets[:0], pairs...)
}

// AppendOffsets appends the pairs of offsets that Set has stored.
func (c *Captures) AppendOffsets(dst []int) []int { return append(dst, c.groupOffsets...) }

// Group returns capture group n of the last regular expression match, or false if that group did not participate in it.
func (c *Captures) Group(n int) ([]byte, bool) {
	if 2*n+1 >= len(c.groupOffsets) || c.groupOffsets[2*n] < 0 {
		return nil, false
	}
	return c.Subject[c.groupOffsets[2*n]:c.groupOffsets[2*n+1]], true
}
