package admin

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// Version is the version of the API that a Table serves.
const Version = "2"

// State is what a Table needs from the replicated state. raftwriter.Writer implements it.
type State interface {
	AppliedIndex() uint64
	CatchUp(ctx context.Context) error
	TryCatchUp(ctx context.Context) bool
	WriteResult(requestID string) (result Result, known bool)
}

// Table holds the routes of all features. It is safe for concurrent use.
type Table struct {
	state    State
	routes   []Route
	tokens   TokenConfirmer // nil if no feature is one
	sessions SessionConfirmer

	auditor Auditor // nil if no feature is one
}

// The operations of the table itself.
var (
	// IndexEndpoint lists the first path segments of all routes.
	IndexEndpoint = Endpoint[None, []string]{
		Method:  "GET",
		Path:    "/",
		Role:    RoleViewer,
		Right:   RightRead,
		Summary: "List the endpoints",
	}
	// OpenAPIEndpoint describes all routes.
	OpenAPIEndpoint = Endpoint[None, map[string]any]{
		Method:  "GET",
		Path:    "/openapi",
		Role:    RoleViewer,
		Right:   RightRead,
		Summary: "Get this OpenAPI document",
	}
	// AccessEndpoint reports the caller's rights.
	AccessEndpoint = Endpoint[None, Access]{
		Method:  "GET",
		Path:    "/access",
		Role:    RoleViewer,
		Right:   RightRead,
		Summary: "Get the caller's name and role, and what it may do",
	}
	// WriteResultEndpoint resolves an unknown outcome.
	WriteResultEndpoint = Endpoint[None, Result]{
		Method:  "GET",
		Path:    "/writes/{request_id}",
		Role:    RoleViewer,
		Right:   RightManage,
		Mode:    ReadReplicated,
		Summary: "Get the result of a write of the last 10 minutes",
	}
)

// NewTable returns the table of the features' routes. It panics if two have the same method and path.
func NewTable(state State, features ...Feature) *Table {
	t := &Table{state: state}
	t.routes = []Route{
		IndexEndpoint.Handle(t.handleIndex),
		OpenAPIEndpoint.Handle(t.handleOpenAPI),
		AccessEndpoint.Handle(handleAccess),
		WriteResultEndpoint.Handle(t.handleWriteResult),
	}
	for _, feature := range features {
		if tokens, ok := feature.(TokenConfirmer); ok {
			t.tokens = tokens
		}
		if sessions, ok := feature.(SessionConfirmer); ok {
			t.sessions = sessions
		}
		if auditor, ok := feature.(Auditor); ok {
			t.auditor = auditor
		}
		for _, route := range feature.Routes() {
			if t.routeOf(&route.Spec) != nil {
				panic("admin: two features register " + route.String())
			}
			t.routes = append(t.routes, route)
		}
	}
	return t
}

// routeOf returns the route of an operation, or nil.
func (t *Table) routeOf(spec *Spec) *Route {
	for i := range t.routes {
		if route := &t.routes[i]; route.Method == spec.Method && route.Path == spec.Path {
			return route
		}
	}
	return nil
}

// Specs returns the descriptions of all routes.
func (t *Table) Specs() []Spec {
	specs := make([]Spec, len(t.routes))
	for i := range t.routes {
		specs[i] = t.routes[i].Spec
	}
	return specs
}

// Find returns the index of the operation that has the method and the path of a request, and its path parameters. path holds the
// unescaped segments after the version prefix.
func Find(specs []Spec, r *Request, path []string) (int, Params, error) {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var allowed []string
	for i := range specs {
		params, ok := MatchPath(specs[i].Path, path)
		if !ok {
			continue
		}
		if specs[i].Method == method {
			return i, params, nil
		}
		allowed = append(allowed, specs[i].Method)
	}
	if allowed == nil {
		return 0, nil, Errorf(NotFound, "the API has no endpoint %q", r.URL.Path)
	}
	r.ResponseHeader.Set("Allow", strings.Join(allowed, ", "))
	return 0, nil, Errorf(MethodNotAllowed, "method %s is not allowed for %q; use %s", r.Method, r.URL.Path, strings.Join(allowed, " or "))
}

// Serve runs the operation that a request names, and returns its response. path is as for Find.
func (t *Table) Serve(r *Request, path []string) (any, error) {
	i, params, err := Find(t.Specs(), r, path)
	if err != nil {
		return nil, cmp.Or(r.Caller.Rejection, err)
	}
	route := &t.routes[i]
	pathParams := maps.Clone(params)
	if err := params.AddQuery(r.URL.RawQuery, route.QueryParams()); err != nil {
		t.auditUnserved(route, r, pathParams, err)
		return nil, cmp.Or(r.Caller.Rejection, err)
	}
	return t.call(route, r, params)
}

// run checks the request and passes it to the handler.
func (t *Table) run(route *Route, r *Request, params Params) (any, error) {
	if err := t.Admit(r, route.Role, route.Right); err != nil {
		return nil, err
	}
	if route.unavailable != nil {
		return nil, route.unavailable
	}
	r.spec = &route.Spec
	r.state = t.state
	r.Params = params
	r.Status = route.SuccessStatus
	var err error
	switch route.Mode {
	case Read, ReadReplicated:
		err = r.applyConsistency()
	case Write:
		err = r.parseWriteOptions()
	}
	if err == nil && route.Action != "" {
		err = ValidatePrintable("reason", params["reason"], MaxChangeReasonLen)
	}
	if err != nil {
		return nil, err
	}
	return route.handle(r)
}

func (t *Table) handleIndex(*Request, None) ([]string, error) {
	var names []string
	for i := range t.routes {
		if name := strings.Split(t.routes[i].Path, "/")[1]; name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func handleAccess(r *Request, _ None) (Access, error) {
	return Access{
		Write:     r.Permit(RoleOperator, RightWrite) == nil,
		Details:   r.Permit(RoleOperator, RightDetails) == nil,
		Role:      r.Caller.Role,
		Name:      r.Caller.Name,
		LogoutURI: r.Caller.LogoutURI,
	}, nil
}

func (t *Table) handleWriteResult(r *Request, _ None) (Result, error) {
	id := r.Params["request_id"]
	if err := CheckRequestID(id); err != nil {
		return Result{}, err
	}
	if result, known := t.state.WriteResult(id); known {
		return result, nil
	}
	err := Errorf(NotFound, "no result for request %s: it has not committed, or committed more than 10 minutes ago", id)
	err.RequestID = id
	return Result{}, err
}
