package request

import "time"

// A subrequest fetches another path of the same virtual server on behalf of a request, either to authorize it
// (auth_request) or to produce part of the response (ssi, addition). It runs through all phases except the access
// checks, in its parent's goroutine, and shares the parent's variables. Work that outlives the request uses
// CloneDetached instead.

// SubrequestRunner runs requests through the configured phases.
type SubrequestRunner interface {
	// Subrequest implements Request.Subrequest.
	Subrequest(path, args []byte, out ResponseWriter) *Request
	// Mirror sends a copy of the request to path in the background, with the buffered body if body is true. The
	// response is ignored. The copy is dropped if too many mirror requests are in flight.
	Mirror(path []byte, body bool)
}

// ConfigNarrower is a SubrequestRunner or BodySource that can drop the parts of the configuration that its request no longer needs.
type ConfigNarrower interface {
	// NarrowConfig is called on the request's goroutine when the request turns out to last long. It may be repeated.
	NarrowConfig()
}

// LongResponseSize is the length from which a response may take long to send, in bytes. Socket buffers take most of a shorter one.
const LongResponseSize = 128 << 10

// Subrequest issues a GET subrequest without a body for path on r's virtual server, and writes the response body to out
// without calling WriteHeader or End. If out is nil, only the header matters and Subrequest does not wait for more of
// the body.
//
// On return the response is complete, or Aborted if the client has disconnected. The result is valid until r ends. It
// is nil if subrequests are nested too deeply, which has been logged.
func (r *Request) Subrequest(path, args []byte, out ResponseWriter) *Request {
	return r.SubrequestRunner.Subrequest(path, args, out)
}

// SubrequestWithoutCredentials is Subrequest without the client's credentials, for a response that all clients share.
func (r *Request) SubrequestWithoutCredentials(path, args []byte, out ResponseWriter) *Request {
	defer func(own HeaderSet) { r.HeadersHiddenFromUpstream = own }(r.HeadersHiddenFromUpstream)
	// The subrequest inherits HeadersHiddenFromUpstream, so it does not send these upstream.
	r.HeadersHiddenFromUpstream |= NewHeaderSet(HeaderAuthorization, HeaderCookie)
	return r.Subrequest(path, args, out)
}

// ConditionalHeaders are the headers with which a client requests less than the whole response.
var ConditionalHeaders = NewHeaderSet(HeaderIfMatch, HeaderIfModifiedSince, HeaderIfNoneMatch, HeaderIfRange, HeaderIfUnmodifiedSince, HeaderRange)

// RepresentationHeaders select the representation that the client receives. They are hidden from subrequests whose body
// weir reads or embeds, which must be complete and uncompressed.
var RepresentationHeaders = ConditionalHeaders | NewHeaderSet(HeaderAcceptEncoding)

// InitSubrequest initializes s as a subrequest of r that shares r's headers and variables.
func (r *Request) InitSubrequest(s *Request, path, args []byte) {
	s.Metadata = Metadata{
		Parent: r, SubrequestDepth: r.SubrequestDepth + 1, HeadersHiddenFromUpstream: r.HeadersHiddenFromUpstream,
		Conn: r.Conn, ConnRequestCount: r.ConnRequestCount, Log: r.Log, Explanation: r.Explanation,
		RequestLine: r.RequestLine, Method: r.Method, Target: r.Target, Scheme: r.Scheme, HostRaw: r.HostRaw,
		HostName: r.HostName, HostHasUpper: r.HostHasUpper, Version: r.Version, EarlyData: r.EarlyData, MethodID: MethodGet, Pipelined: r.Pipelined,
		Host: r.Host, ServerName: r.ServerName,
		Client: r.Client, ClientPort: r.ClientPort, ClientAddrText: r.ClientAddrText,
		Path: path, Args: args, URIChanged: true, Internal: true,
		Start: time.Now(), Observer: r.Observer, Trace: r.Trace,
	}
	s.Header.shallowCopyFrom(&r.Header)
	s.cachedVars = r.varSlots()
	s.SetShedFunc(r.shedConns)
}

// MoveBodyTo gives the initialized subrequest s the method of r and transfers r's body to it.
func (r *Request) MoveBodyTo(s *Request) {
	s.MethodID = r.MethodID
	s.Body = r.Body
	r.Body = Body{}
}

// EndSubrequest releases the subrequest's body and its references to the parent.
func (s *Request) EndSubrequest() {
	s.Body.Release()
	s.resetBuffers()
	s.Metadata = Metadata{}
	s.cachedVars = nil
}

// Main returns the top-level client request, which may be r itself.
func (r *Request) Main() *Request {
	for r.Parent != nil {
		r = r.Parent
	}
	return r
}
