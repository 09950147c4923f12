package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/api/dashboard"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// The supported range of NGINX Plus API versions.
const minAPIVersion, maxAPIVersion = 4, 9

// Server serves the API of one weir process.
type Server struct {
	Balancer *lb.Balancer
	Resolver *discovery.Resolver
	Version  string // weir's version

	origins                http.CrossOriginProtection
	adminService           atomic.Pointer[Admin]
	totalsAtLastStatsReset struct{ accepted, requests atomic.Int64 }
}

// API implements lb.AdminHandlerFactory. The handler allows changes only if write is set, or if the location has roles.
func (s *Server) API(base string, write bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := pathSegments(r.URL.Path, base)
		request := s.newRequest(r, w.Header(), write)
		if rest, ok := adminPath(path); ok {
			s.serveAdmin(w, request, rest)
			return
		}
		status, resp := s.respond(request, path, write || lb.AdminClientFrom(r.Context()).RequiresRole)
		admin.SetChallenge(w.Header(), status)
		if status == http.StatusNoContent {
			w.WriteHeader(status)
			return
		}
		text, err := json.Marshal(resp)
		if err != nil {
			status = http.StatusInternalServerError
			text = nil
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		w.WriteHeader(status)
		_, _ = w.Write(text) // fails only if the client has disconnected
	})
}

// Dashboard implements lb.AdminHandlerFactory. It serves the dashboard for the API at the given path.
func (s *Server) Dashboard(api string) http.Handler { return dashboard.Handler(api) }

// pathSegments splits the part of path after the location prefix base. If path does not start with base, as in a
// regular expression location, the result starts at the first segment that is a number (the API version) or
// adminAPIName.
func pathSegments(path, base string) []string {
	rest, ok := strings.CutPrefix(path, strings.TrimSuffix(base, "/"))
	parts := strings.FieldsFunc(rest, func(c rune) bool { return c == '/' })
	for !ok && len(parts) > 0 && parts[0] != adminAPIName && !isNumber(parts[0]) {
		parts = parts[1:]
	}
	return parts
}

func isNumber(s string) bool {
	_, err := strconv.Atoi(s)
	return err == nil
}

// apiCall is the state of one API request.
type apiCall struct {
	*Server
	admin            *Admin // nil until the node has started
	r                *http.Request
	request          *admin.Request // r with its caller
	successStatus    int            // status to send on success; if zero, 200 with a body and 204 without
	responseHeader   http.Header    // response headers
	apiVersion       int
	isStreamEndpoint bool     // the request's URL path is under /stream
	pathParams       []string // path segments that matched wildcards

	// What the handler of a write has found out for the audit log.
	action        admin.Action
	auditedServer string

	skipLeaderCatchUp   bool
	leaderCatchUpFailed bool // this node could not catch up with the Raft leader
}

// catchUpWithLeader waits, once per request, until this node has applied every change that any node acknowledged before
// the request. Without a quorum the request continues with local state, and the response is marked as stale.
func (c *apiCall) catchUpWithLeader() {
	if c.skipLeaderCatchUp || c.admin == nil {
		return
	}
	c.skipLeaderCatchUp = true
	c.leaderCatchUpFailed = !c.admin.Writer.TryCatchUp(c.r.Context())
	if c.leaderCatchUpFailed {
		c.responseHeader.Set(admin.HeaderStale, "true")
	}
}

// requireAdminService returns a 503 error if SetAdmin has not been called yet.
func (c *apiCall) requireAdminService() error {
	if c.admin == nil {
		return notReadyError()
	}
	return nil
}

// respond returns the status and body for a request, converting errors to error responses.
func (s *Server) respond(r *admin.Request, path []string, write bool) (status int, resp any) {
	c := &apiCall{Server: s, admin: s.adminService.Load(), r: r.Request, request: r, responseHeader: r.ResponseHeader}
	c.skipLeaderCatchUp = r.RemoteAddr == "" // in-process requests (Server.Get) have no RemoteAddr; their deadline is too short to wait for the Raft leader
	c.action.Time = time.Now()
	resp, err := c.dispatch(path, write)
	c.audit(path, err)
	switch {
	case err != nil:
		return errorResponse(cmp.Or(r.Caller.Rejection, err))
	case resp == nil:
		return cmp.Or(c.successStatus, http.StatusNoContent), nil
	}
	return cmp.Or(c.successStatus, http.StatusOK), resp
}

// Get serves an in-process GET request and returns its status and body. path is relative to the API's URL prefix.
func (s *Server) Get(ctx context.Context, path string) (status int, resp any) {
	u, err := url.Parse("/" + path)
	if err != nil {
		return errorResponse(pathNotFound())
	}
	ctx = lb.WithAdminClient(ctx, lb.AdminClient{}) // ctx may be that of a request to an api location, which has checked the role
	r := &http.Request{Method: http.MethodGet, URL: u, Header: http.Header{}}
	return s.respond(s.newRequest(r.WithContext(ctx), http.Header{}, false), pathSegments(u.Path, "/"), false)
}

// dispatch finds the endpoint for a path and runs its handler.
func (c *apiCall) dispatch(path []string, write bool) (resp any, err error) {
	if len(path) > 1 && path[0] == adminAPIName { // Server.API has served the current version
		return nil, errorf(http.StatusNotFound, "UnknownVersion", "version not found; use version %s of weir's API, at %s/%[1]s",
			admin.Version, adminAPIName)
	}
	reads := isRead(c.r)
	if !reads && !write {
		return nil, errorf(http.StatusMethodNotAllowed, "MethodDisabled", "method disabled")
	}
	if reads || len(path) == 0 { // a write goes on to its operation, which refuses and audits it
		if err := c.request.Permit(admin.RoleViewer, admin.RightRead); err != nil {
			return nil, err
		}
	}
	if len(path) == 0 {
		return supportedVersions(), nil
	}
	resp, err = c.servePlus(path)
	if err == nil && reads && c.r.URL.Query().Has("fields") {
		return filterFields(resp, strings.Split(c.r.URL.Query().Get("fields"), ","))
	}
	return resp, err
}

// servePlus serves the NGINX Plus API. path begins with the version.
func (c *apiCall) servePlus(path []string) (any, error) {
	version, err := strconv.Atoi(path[0])
	if err != nil || version < minAPIVersion || version > maxAPIVersion {
		return nil, notFound("UnknownVersion", "version")
	}
	c.apiVersion = version
	e := c.matchEndpoint(nginxPlusEndpoints(), path[1:])
	if e == nil {
		return nil, pathNotFound()
	}
	do := map[string]endpointHandler{
		http.MethodGet:    e.get,
		http.MethodHead:   e.get,
		http.MethodDelete: e.delete,
		http.MethodPost:   e.post,
		http.MethodPatch:  e.patch,
	}[c.r.Method]
	if do == nil {
		return nil, errorf(http.StatusMethodNotAllowed, "MethodNotSupported", "method not supported")
	}
	if err := c.permitPlus(path[1:]); err != nil {
		return nil, err
	}
	return do(c)
}

func supportedVersions() (list []int) {
	for v := minAPIVersion; v <= maxAPIVersion; v++ {
		list = append(list, v)
	}
	return list
}

// matchEndpoint returns the endpoint that matches path, or nil, and stores the wildcard segments in c.pathParams.
// http.ServeMux does not fit: like NGINX Plus, the API ignores empty segments, and its routes depend on the version.
func (c *apiCall) matchEndpoint(list []endpoint, path []string) *endpoint {
	for _, e := range list {
		pattern := pathSegments(e.path, "")
		c.isStreamEndpoint = strings.HasPrefix(e.path, "stream")
		if e.minVersion > c.apiVersion || (c.isStreamEndpoint && !c.Balancer.HasStreamBlock()) ||
			!slices.EqualFunc(pattern, path, func(want, got string) bool { return want == got || want[0] == '{' }) {
			continue
		}
		for i, want := range pattern {
			if want[0] == '{' {
				c.pathParams = append(c.pathParams, path[i])
			}
		}
		return &e
	}
	return nil
}

// filterFields implements the "fields" parameter: it keeps only these members of an object, or of each object in a
// collection. With an empty list it returns the names in the collection.
func filterFields(resp any, fields []string) (any, error) {
	objects, isCollection := resp.(objectsByName)
	if !isCollection {
		return filterObjectFields(resp, fields)
	}
	if len(fields) == 1 && fields[0] == "" {
		names := []string{}
		for name := range objects {
			names = append(names, name)
		}
		slices.Sort(names)
		return names, nil
	}
	out := objectsByName{}
	for name, o := range objects {
		var err error
		out[name], err = filterObjectFields(o, fields)
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// filterObjectFields keeps only the given members of a JSON object. It returns other values unchanged.
func filterObjectFields(object any, fields []string) (any, error) {
	text, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil {
		return object, nil
	}
	for name := range members {
		if !slices.Contains(fields, name) {
			delete(members, name)
		}
	}
	return members, nil
}

// localAddr returns the local address that the client connected to.
func localAddr(r *http.Request) string {
	at, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok || at.IP == nil {
		return "unix:"
	}
	return at.IP.String()
}
