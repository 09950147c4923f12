package admin

import (
	"cmp"
	"context"
	"reflect"
	"slices"
)

// Spec describes an admin operation.
type Spec struct {
	Method string
	// Path is relative to the version prefix. A segment {name} is a parameter, and a final {name...} takes the rest.
	Path    string
	Role    Role   // the least role that may call it
	Right   Right  // what it needs at an api location without roles
	Action  string // its name in the audit log; empty if it changes nothing and exports no secret. With one, it accepts "reason"
	Mode    Mode
	Summary string   // for the OpenAPI document
	Query   []string // query parameters, besides those of the Mode

	SuccessStatus int   // 200 if zero
	MaxBodyBytes  int64 // MaxRequestBodyBytes if zero

	// ComparesRetries says that the operation itself tells a retry from another body with the same request ID. The audit log then keeps
	// no hash of the body, which may hold a guessable secret, or options that differ in a retry.
	ComparesRetries bool

	// UsesETag says that a GET returns an ETag, or that a change honors If-Match.
	UsesETag bool

	// Body and Response are the types of the documents. Endpoint.Spec sets them.
	Body, Response reflect.Type
}

// Mode says how an operation relates to the replicated state.
type Mode uint8

// The modes.
const (
	// Direct operations need nothing from Raft, and repeating them is harmless.
	Direct Mode = iota
	// Read operations accept the parameter "consistency". With "linearizable", the node first applies all acknowledged writes.
	Read
	// ReadReplicated is like Read, but by default the node catches up if there is a quorum, and otherwise sets HeaderStale.
	ReadReplicated
	// Command operations change something outside Raft. Without a response, their outcome is unknown.
	Command
	// Write operations commit a change. They accept the parameters "wait" and "reason", and HeaderRequestID.
	Write
)

// QueryParams returns the names of all query parameters of the operation.
func (s *Spec) QueryParams() []string {
	switch s.Mode {
	case Read, ReadReplicated:
		return slices.Concat(s.Query, []string{"consistency"})
	case Write:
		return slices.Concat(s.Query, []string{"wait", "reason"})
	}
	if s.Action != "" {
		return slices.Concat(s.Query, []string{"reason"})
	}
	return s.Query
}

// BodyLimit returns the maximum size of the request body, in bytes.
func (s *Spec) BodyLimit() int64 { return cmp.Or(s.MaxBodyBytes, MaxRequestBodyBytes) }

// String returns the method and the path, which identify the operation.
func (s *Spec) String() string { return s.Method + " " + s.Path }

// Endpoint is an operation that takes a Body and returns a Response. It is the only definition of the operation: the feature
// attaches a handler to it, and the command line calls it.
//
// Body and Response are JSON documents, None or File. Response may also be Stream. If *Body has a method Validate() error, a
// body that fails it does not reach the handler.
type Endpoint[Body, Response any] Spec

// None is the body of a request that has none, and the empty response.
type None struct{}

// File is a request or response body that is sent as it is, not as JSON.
type File []byte

// MaxFileBytes is the maximum size of a File.
const MaxFileBytes = 1 << 30

// Spec returns the description of e.
func (e Endpoint[Body, Response]) Spec() Spec {
	spec := Spec(e)
	spec.Body = reflect.TypeFor[Body]()
	spec.Response = reflect.TypeFor[Response]()
	return spec
}

// Route is an operation with its handler.
type Route struct {
	Spec
	handle      func(*Request) (any, error)
	unavailable error
	// describeUnhandled, if not nil, completes the audited action of a request that did not reach handle.
	describeUnhandled func(*Request)
}

// Unavailable returns the route that fails with err, for a node that lacks what the operation needs.
func (r Route) Unavailable(err error) Route {
	r.unavailable = err
	return r
}

// Handle returns the route that decodes a request and passes it to handler.
func (e Endpoint[Body, Response]) Handle(handler func(*Request, Body) (Response, error)) Route {
	return e.handle(func(*Action, Params, Body) {}, handler)
}

// HandleDescribed is Handle for an operation whose path does not say enough for the audit log. describe completes the action, also of
// a request that is refused. The body may then be zero or invalid.
func (e Endpoint[Body, Response]) HandleDescribed(describe func(*Action, Params, Body), handler func(*Request, Body) (Response, error)) Route {
	route := e.handle(describe, handler)
	route.describeUnhandled = func(r *Request) {
		var body Body
		if r.mayReadBodyForAudit() {
			_ = r.readBody(&body) // the request has already failed
		}
		describe(&r.audit.action, r.Params, body)
	}
	return route
}

func (e Endpoint[Body, Response]) handle(describe func(*Action, Params, Body), handler func(*Request, Body) (Response, error)) Route {
	handle := func(r *Request) (any, error) {
		var body Body
		err := r.decodeBody(&body)
		describe(&r.audit.action, r.Params, body)
		r.audit.isDescribed = true
		if err == nil {
			err = r.checkRetry(body)
		}
		if err != nil {
			return nil, err
		}
		if e.Mode == Write && e.Role.Includes(RoleAdmin) {
			r.AnnounceAction()
		}
		response, err := handler(r, body)
		if err != nil {
			return nil, err
		}
		if written, ok := any(&response).(interface{ result() *Result }); ok {
			r.reportWrite(written.result())
		}
		if stream, ok := any(&response).(*Stream); ok && (r.tokens != nil || r.sessions != nil) {
			stream.hasValidCredentials = r.hasValidCredentials
		}
		return response, nil
	}
	return Route{Spec: e.Spec(), handle: handle}
}

// Client sends requests to a node.
type Client interface {
	// Do sends a request and decodes the response into the value that response points to.
	Do(ctx context.Context, spec Spec, params Params, body, response any) error
}

// Send runs the operation on the node of a client.
func (e Endpoint[Body, Response]) Send(ctx context.Context, c Client, params Params, body Body) (Response, error) {
	var response Response
	err := c.Do(ctx, e.Spec(), params, body, &response)
	return response, err
}

// Call is Send for an operation without a body.
func (e Endpoint[Body, Response]) Call(ctx context.Context, c Client, params Params) (Response, error) {
	var body Body
	return e.Send(ctx, c, params, body)
}
