package api

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/weir-lb/weir/api/dashboard"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/control"
)

// The supported range of NGINX Plus API versions.
const firstVersion, lastVersion = 4, 9

// Server serves the API of one weir process.
type Server struct {
	Balancer *lb.Balancer
	Resolver *discovery.Resolver
	Version  string // weir's version

	node      atomic.Pointer[control.Node]
	events    eventHub
	resetBase struct{ accepted, requests atomic.Int64 } // counter values at the last reset
}

// SetNode sets the node that commits changes. Writes that need it fail until it is set.
func (s *Server) SetNode(n control.Node) { s.node.Store(&n) }

// API implements lb.Admin. The handler allows changes only if write is set.
func (s *Server) API(base string, write bool) http.Handler {
	origins := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var status int
		var resp any
		if f := s.checkBrowser(origins, r, write); f != nil {
			status, resp = f.Status, f.body()
		} else {
			status, resp = s.respond(w.Header(), r, segments(r.URL.Path, base), write)
		}
		if status == http.StatusNoContent {
			w.WriteHeader(status)
			return
		}
		if stream, is := resp.(http.HandlerFunc); is {
			stream(w, r)
			return
		}
		text, err := json.Marshal(resp)
		if err != nil {
			status, text = http.StatusInternalServerError, nil
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		w.WriteHeader(status)
		_, _ = w.Write(text) // fails only if the client has disconnected
	})
}

// Dashboard implements lb.Admin. It serves the dashboard for the API at the given path.
func (s *Server) Dashboard(api string) http.Handler { return dashboard.Handler(api) }

// segments splits the part of path after the location prefix base. For a regular expression location, the result starts
// at the first number or at clusterAPIName.
func segments(path, base string) []string {
	rest, ok := strings.CutPrefix(path, strings.TrimSuffix(base, "/"))
	parts := strings.FieldsFunc(rest, func(c rune) bool { return c == '/' })
	for !ok && len(parts) > 0 && parts[0] != clusterAPIName && !isNumber(parts[0]) {
		parts = parts[1:]
	}
	return parts
}

func isNumber(s string) bool {
	_, err := strconv.Atoi(s)
	return err == nil
}

// call is the state of one API request.
type call struct {
	*Server
	r        *http.Request
	header   http.Header // response headers
	version  int
	stream   bool     // the path is under /stream
	pathArgs []string // path segments that matched wildcards

	triedCatchUp bool
	stale        bool // the catch-up failed
}

// catchUp applies every change that any node acknowledged before the request, once per request. Without a quorum the
// request continues with local state, and the response is marked as stale.
func (c *call) catchUp() {
	node := c.node.Load()
	if c.triedCatchUp || node == nil {
		return
	}
	c.triedCatchUp = true
	if c.stale = !(*node).TryCatchUp(c.r.Context()); c.stale {
		c.header.Set(control.HeaderStale, "true")
	}
}

// respond returns the status and body for a request, converting errors to error responses.
func (s *Server) respond(header http.Header, r *http.Request, path []string, write bool) (status int, resp any) {
	status, resp, err := s.dispatch(header, r, path, write)
	if err == nil {
		return status, resp
	}
	f, failed := errors.AsType[*failure](err)
	if !failed {
		f = fail(http.StatusInternalServerError, "InternalError", "%v", err)
	}
	return f.Status, f.body()
}

// dispatch finds the endpoint for a path and runs its action.
func (s *Server) dispatch(header http.Header, r *http.Request, path []string, write bool) (status int, resp any, err error) {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	if !reads && !write {
		return 0, nil, fail(http.StatusMethodNotAllowed, "MethodDisabled", "method disabled")
	}
	if len(path) == 0 {
		return http.StatusOK, versions(), nil
	}
	c, list := &call{Server: s, r: r, header: header}, endpoints()
	c.triedCatchUp = r.RemoteAddr == "" // Get asks for this node's own view, within a short deadline
	if len(path) > 1 && path[0] == clusterAPIName {
		path, list, c.version = path[1:], clusterEndpoints(), lastVersion
		if path[0] != clusterAPIVersion {
			return 0, nil, notFound("UnknownVersion", "version")
		}
	} else if c.version, err = strconv.Atoi(path[0]); err != nil || c.version < firstVersion || c.version > lastVersion {
		return 0, nil, notFound("UnknownVersion", "version")
	}
	e := c.matchEndpoint(list, path[1:])
	if e == nil {
		return 0, nil, pathNotFound()
	}
	do := map[string]action{http.MethodGet: e.get, http.MethodHead: e.get, http.MethodDelete: e.delete, http.MethodPost: e.post, http.MethodPatch: e.patch}[r.Method]
	if do == nil {
		return 0, nil, fail(http.StatusMethodNotAllowed, "MethodNotSupported", "method not supported")
	}
	if status, resp, err = do(c); err == nil && reads && r.URL.Query().Has("fields") {
		resp, err = filterFields(resp, strings.Split(r.URL.Query().Get("fields"), ","))
	}
	return status, resp, err
}

func versions() (list []int) {
	for v := firstVersion; v <= lastVersion; v++ {
		list = append(list, v)
	}
	return list
}

// matchEndpoint returns the endpoint that matches path, or nil, and stores the wildcard segments in c.pathArgs.
func (c *call) matchEndpoint(list []endpoint, path []string) *endpoint {
	for _, e := range list {
		want := ascii.Fields(strings.ReplaceAll(e.path, "/", " "))
		have := path
		if n := len(want); n > 0 && want[n-1] == "**" && len(path) >= n {
			have = append(slices.Clone(path[:n-1]), strings.Join(path[n-1:], "/"))
		}
		if len(want) != len(have) || e.since > c.version || strings.HasPrefix(e.path, "stream") && !c.Balancer.HasStream() {
			continue
		}
		c.pathArgs = c.pathArgs[:0]
		if slices.EqualFunc(want, have, func(w, p string) bool {
			if w[0] == '*' {
				c.pathArgs = append(c.pathArgs, p)
			}
			return w == p || w[0] == '*'
		}) {
			c.stream = strings.HasPrefix(e.path, "stream")
			return &e
		}
	}
	return nil
}

// filterFields implements the "fields" parameter: it keeps only these members of an object, or of each object in a
// collection. With an empty list it returns the names in the collection.
func filterFields(resp any, fields []string) (any, error) {
	if _, stream := resp.(http.Handler); stream {
		return resp, nil
	}
	objects, isCollection := resp.(collection)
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
	out := collection{}
	for name, o := range objects {
		var err error
		if out[name], err = filterObjectFields(o, fields); err != nil {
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
