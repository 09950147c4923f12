package request

import "github.com/weir-lb/weir/internal/errorlog"

// Action is a handler's result. It selects the next step of the handler chain.
type Action uint8

// Action values.
const (
	// Next continues with the next handler.
	Next Action = iota
	// Done means that the response has been sent and only logging remains.
	Done
	// SendStatusPage sends the `error_page` or the built-in page for r.Response.Status.
	SendStatusPage
	// RepeatLocationLookup repeats the location lookup after Path has changed.
	RepeatLocationLookup
)

// Handler is one step of the request handler chain. It serves many requests concurrently and holds no per-request
// state.
type Handler interface {
	Serve(r *Request) Action
}

// Reject sets the response status and returns Respond.
func (r *Request) Reject(status int) Action {
	r.Response.Status = status
	return SendStatusPage
}

// RejectBody logs an error from reading the request body, rejects the request and marks the connection for closing.
func (r *Request) RejectBody(err *Error) Action {
	if err.Source == Internal {
		r.LogError(errorlog.Crit, err.Error())
	} else if err.Reason != "" {
		r.LogClientError(err.Error())
	}
	r.Response.CloseConn = true
	return r.Reject(err.Status)
}

// Location is a request's view of its current location block.
type Location interface {
	// HasErrorPage reports whether an error_page is configured for status.
	HasErrorPage(status int) bool
	// TransformsBody reports, based on the response header, whether a filter will change the body, which rules out
	// range responses.
	TransformsBody(r *Request) bool
	// Retain keeps the request's configuration alive until release is called, for work that outlives the request.
	Retain() (release func())
}

// InternalRedirect redirects the request to the named location if path starts with "@", and otherwise to the decoded
// path. It keeps the method and returns Reroute.
func (r *Request) InternalRedirect(path, args []byte) Action {
	r.Internal = true
	r.NamedLocation = nil
	if len(path) > 0 && path[0] == '@' {
		r.NamedLocation = path
		return RepeatLocationLookup
	}
	r.Path = path
	r.Args = args
	r.URIChanged = true
	return RepeatLocationLookup
}

// SendBody sends the response with a body that is entirely in memory, and returns Done.
func (r *Request) SendBody(body []byte) Action {
	r.Response.Length = int64(len(body))
	// r.Out is read again for each call, because WriteHeader may replace it.
	if r.Out.WriteHeader() != nil || r.Out.Write(body) != nil || r.Out.End(nil) != nil {
		r.Response.Aborted = true
	}
	return Done
}
