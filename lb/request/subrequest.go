package request

import "time"

// A subrequest asks for another path of the same virtual server in the name of a
// request: whether its client may have what it wants (auth_request), or for a part
// of the reply (ssi, addition). It goes through the same phases, but for the access
// checks, on the goroutine of its parent, and sees the parent's variables. What
// outlives its request is made by Detached instead.

// Chain leads requests through the phases of the configuration.
type Chain interface {
	// Subrequest is that of Request.
	Subrequest(path, args []byte, out Out) *Request
	// Mirror sends a copy of the request to another path, with the body that was
	// kept where body says so. Nobody waits for it or hears of its reply; it is left
	// out where too much of the kind is under way.
	Mirror(path []byte, body bool)
}

// Subrequest asks for another path of r's virtual server in r's name, with GET and
// without a body, and writes the body of the reply to out, of which it uses neither
// Begin nor End. Where out is nil only the head counts: no more of the body is
// awaited than has come with it. On return the reply is complete; where the client
// has left meanwhile, it is Broken. What is returned is valid until r ends. It is nil
// where subrequests have led to subrequests too often, which has been logged.
func (r *Request) Subrequest(path, args []byte, out Out) *Request {
	return r.Chain.Subrequest(path, args, out)
}

// AnonymousSubrequest is Subrequest without the client's credentials, for a response that all clients share.
func (r *Request) AnonymousSubrequest(path, args []byte, out Out) *Request {
	defer func(own FieldSet) { r.Withheld = own }(r.Withheld)
	r.Withheld |= Set(FieldAuthorization, FieldCookie) // inherited by the subrequest
	return r.Subrequest(path, args, out)
}

// ConditionalFields are the headers by which a client requests less than the whole response.
var ConditionalFields = Set(FieldIfMatch, FieldIfModifiedSince, FieldIfNoneMatch, FieldIfRange, FieldIfUnmodifiedSince, FieldRange)

// RepresentationFields describe the response that the client wants for itself. They are withheld from
// subrequests whose body weir reads or embeds, which must be complete and uncompressed.
var RepresentationFields = ConditionalFields | Set(FieldAcceptEncoding)

// Begin makes s ready as a subrequest of r. It reads r's head, and shares its
// variables.
func (r *Request) Begin(s *Request, path, args []byte) {
	s.Facts = Facts{
		Parent: r, Depth: r.Depth + 1, Withheld: r.Withheld,
		Conn: r.Conn, Requests: r.Requests, Log: r.Log, Explanation: r.Explanation,
		Line: r.Line, Method: r.Method, Target: r.Target, Scheme: r.Scheme, HostRaw: r.HostRaw,
		HostName: r.HostName, HostUpper: r.HostUpper, Version: r.Version, Verb: VerbGet, Pipelined: r.Pipelined,
		Host: r.Host, ServerName: r.ServerName,
		Client: r.Client, ClientPort: r.ClientPort, ClientText: r.ClientText,
		Path: path, Args: args, HasArgs: len(args) > 0, Changed: true, Internal: true,
		Start: time.Now(),
	}
	s.Head.share(&r.Head)
	s.memos = r.memos
}

// Repeat makes s, which has begun, ask with r's method, and with its body, which is
// r's no longer.
func (r *Request) Repeat(s *Request) {
	s.Verb = r.Verb
	s.Body, r.Body = r.Body, Body{}
}

// End lets go of what s had of its parent.
func (s *Request) End() {
	s.Body.Release()
	s.clear()
	s.Facts, s.memos = Facts{}, nil
}

// Main is the client's request on whose behalf r, which may be itself, is served.
func (r *Request) Main() *Request {
	for r.Parent != nil {
		r = r.Parent
	}
	return r
}
