package request

import (
	"net/netip"
	"time"

	"github.com/lestrrat-go/strftime"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/limit/zone"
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
)

// Request holds the state of one request and its response. It is used by one goroutine at a time.
type Request struct {
	Metadata
	Header    Header // as received; set by the parser
	Body      Body
	Attempts  []Attempt
	Captures  Captures
	Response  Response
	ConnSlots []zone.Slot // limit_conn slots held by the request
	// Upstream and Trailers are the headers and trailers of the last upstream response ($upstream_http_NAME,
	// $upstream_trailer_NAME).
	Upstream, Trailers Header

	arena     variable.Arena
	budget    variable.Budget // used in the main request only
	memos     []variable.Memo
	resources []Resource
}

// Resource is something that a request holds until it ends.
type Resource interface {
	// Release is called once, after the last use of the request's ResponseWriter.
	Release()
}

// Attach registers res to be released when the request ends, for whatever reason.
func (r *Request) Attach(res Resource) { r.resources = append(r.resources, res) }

// Release releases all attached resources.
func (r *Request) Release() {
	for i, res := range r.resources {
		r.resources[i] = nil
		res.Release()
	}
	r.resources = r.resources[:0]
}

// Metadata groups the fields of a Request that own no reusable memory, so that they can be zeroed in one assignment.
type Metadata struct {
	Conn *client.Info
	// Requests is the number of requests on the connection so far, including this one.
	Requests uint64
	UDP      bool             // a UDP stream session: the datagrams from one client to one address
	Log      *errorlog.Logger // the location's error log

	// As received; set by the parser.
	Line    Span // the request line without its terminator
	Method  Span
	Target  Span // the request target's path and query ($request_uri)
	Scheme  Span // set only for an absolute-form target
	HostRaw Span // host[:port] from an absolute-form target or the Host header
	// HostName is HostRaw without the port and trailing dot. HostHasUpper is true if it contains upper-case letters.
	HostName     Span
	HostHasUpper bool
	Version      Version
	Length       int64    // size of the request line and headers, in bytes
	MethodID     MethodID // MethodOther unless the method needs special handling

	// Set by routing.
	Host           []byte // lower case, no port ($host)
	Path           []byte // decoded and normalized ($uri)
	Args           []byte // the query without "?" ($args)
	HasArgs        bool   // there was a "?"
	PathVerbatim   bool   // Path is identical to the received path and was not rewritten
	URIChanged     bool   // a rewrite or internal redirect has made Target outdated
	RewriteBreak   bool   // `rewrite … break` changed Path, so it may lack the location's prefix
	Pipelined      bool   // arrived together with the previous request ($pipe)
	Internal       bool   // after an internal redirect
	NamedLocation  []byte // target of an internal redirect to a named location
	StatusOverride int    // if not 0, replaces the status of an error page
	Redirects      int    // internal redirects and rewrites so far
	ServerName     []byte // the virtual server's first name ($server_name)
	Root           *variable.Template
	Alias          bool
	// AliasPrefixLen is the number of bytes of Path that an alias replaces, or -1 if the alias names the whole file
	// (regex locations).
	AliasPrefixLen int

	// The client address after realip. Initially it is Conn's.
	Client     netip.Addr
	ClientPort uint16
	ClientText []byte

	Start    time.Time
	Out      ResponseWriter
	Location Location
	Chain    Chain
	// Parent is the request that issued this subrequest, or nil for a client request.
	Parent *Request
	Depth  int // subrequest nesting depth
	// HiddenHeaders are the client headers that a subrequest neither sends upstream nor uses to select a cached
	// response. Variables, which are shared with the parent, still see them.
	HiddenHeaders HeaderSet
	// ProxyHost and ProxyPort come from proxy_pass ($proxy_host, $proxy_port).
	ProxyHost, ProxyPort []byte
	Explanation          *Explanation // set only for `weir explain` (dry run)
	UpstreamURL          []byte       // URL of the current attempt, for the error log; set by the proxy

	LimitReqStatus, LimitConnStatus zone.Outcome // results of limit_req and limit_conn; main request only

	Cache        CacheInfo
	FetchOptions FetchOptions
	FetchFailure FetchFailure // of the last fetch

	// RateLimit is `limit_rate` in bytes per second (0 means unlimited), and RateAfter is `limit_rate_after` in bytes.
	// RateOverridden is true if `set $limit_rate` or X-Accel-Limit-Rate overrides the directive.
	RateLimit, RateAfter int64
	RateOverridden       bool
	Charset              []byte             // from X-Accel-Charset; overrides `charset`
	DateFormat           *strftime.Strftime // format of $date_gmt and $date_local, or nil for the default
	SSI                  *SSIState          // nil until an SSI command runs
	CharsetConversion    int                // which charset_map applies to the body, and in which direction
}

// Reset prepares r for the next request on a connection. slots is the number of memos that the configuration's
// variables need. Fields are cleared in place, because a temporary copy of the struct would enlarge every connection's
// stack.
func (r *Request) Reset(conn *client.Info, slots int) {
	r.Metadata = Metadata{}
	r.resetBuffers()
	if cap(r.memos) < slots {
		r.memos = make([]variable.Memo, slots)
	}
	r.memos = r.memos[:slots]
	clear(r.memos)
	r.Conn = conn
	r.Client, r.ClientPort, r.ClientText = conn.Remote.Addr(), conn.Remote.Port(), conn.RemoteText
}

// resetBuffers empties the fields that own memory and keeps that memory for the next request.
func (r *Request) resetBuffers() {
	r.Header.Reset(nil)
	r.Body.reset()
	r.Attempts = r.Attempts[:0]
	r.Captures.reset()
	r.Response.reset()
	r.Upstream.Reset(nil)
	r.Trailers.Reset(nil)
	r.arena.Reset()
	r.budget.Reset()
}

// Arena implements variable.Source.
func (r *Request) Arena() *variable.Arena { return &r.arena }

// Memo implements variable.Source.
func (r *Request) Memo(slot int) *variable.Memo { return &r.memos[slot] }

// MethodName returns the request method.
func (r *Request) MethodName() []byte {
	if r.Internal && r.MethodID == MethodGet { // error pages are requested with GET
		return []byte("GET")
	}
	return r.Header.Bytes(r.Method)
}

// URI returns the path and query as the client sent them.
func (r *Request) URI() []byte { return r.Header.Bytes(r.Target) }

// Attempt records one exchange with one peer, for the `$upstream_…` variables and the log.
type Attempt struct {
	Addr       string        // the peer's address, or the upstream's name if no peer was available
	ServerName string        // as written in the `server` line
	Status     int           // 0 if none was received
	Queue      time.Duration // time spent in the upstream's queue, or -1 if not queued
	Connect    time.Duration // Connect, Header and Response are -1 if that stage was not reached
	Header     time.Duration
	Response   time.Duration
	Sent       int64 // bytes sent to and received from the peer
	Received   int64
	Length     int64 // body bytes received
	Redirected bool  // an internal redirect occurred since the previous attempt
}

// Captures holds the groups ($1, $2, ...) of the last regular expression that matched.
type Captures struct {
	Subject []byte
	pairs   []int
}

// reset clears the groups but keeps the memory.
func (c *Captures) reset() {
	c.Subject, c.pairs = nil, c.pairs[:0]
}

// Set stores the groups of a match, given as pairs of offsets into subject.
func (c *Captures) Set(subject []byte, pairs []int) {
	c.Subject = subject
	c.pairs = append(c.pairs[:0], pairs...)
}

// Group returns the n-th group, or false if it did not participate in the match.
func (c *Captures) Group(n int) ([]byte, bool) {
	if 2*n+1 >= len(c.pairs) || c.pairs[2*n] < 0 {
		return nil, false
	}
	return c.Subject[c.pairs[2*n]:c.pairs[2*n+1]], true
}
