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
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/control"
)

// The versions of the contract that are served.
const firstVersion, lastVersion = 4, 9

// Server answers for one weir.
type Server struct {
	Balancer *lb.Balancer
	Resolver *discovery.Resolver
	Version  string // of weir

	node   atomic.Pointer[control.Node]
	events events
	reset  struct{ accepted, requests atomic.Int64 } // what there was when somebody set the counters back
}

// SetNode says who makes changes; until then there are none.
func (s *Server) SetNode(n control.Node) { s.node.Store(&n) }

// API implements lb.Admin. With write they may change something.
func (s *Server) API(base string, write bool) http.Handler {
	origins := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var status int
		var answer any
		if f := s.checkBrowser(origins, r, write); f != nil {
			status, answer = f.Status, f.body()
		} else {
			status, answer = s.reply(w.Header(), r, segments(r.URL.Path, base), write)
		}
		if status == http.StatusNoContent {
			w.WriteHeader(status)
			return
		}
		if stream, is := answer.(http.HandlerFunc); is {
			stream(w, r)
			return
		}
		text, err := json.Marshal(answer)
		if err != nil {
			status, text = http.StatusInternalServerError, nil
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		w.WriteHeader(status)
		_, _ = w.Write(text) // a client that has gone needs none
	})
}

// Dashboard implements lb.Admin: it serves the page that asks the API at a path.
func (s *Server) Dashboard(api string) http.Handler { return dashboard.Handler(api) }

// segments are the parts of a path behind the location's. One whose location is a regular expression begins with its first
// number, or with our name.
func segments(path, base string) []string {
	rest, ok := strings.CutPrefix(path, strings.TrimSuffix(base, "/"))
	parts := strings.FieldsFunc(rest, func(c rune) bool { return c == '/' })
	for !ok && len(parts) > 0 && parts[0] != ownName && !isNumber(parts[0]) {
		parts = parts[1:]
	}
	return parts
}

func isNumber(s string) bool {
	_, err := strconv.Atoi(s)
	return err == nil
}

// call is a request for an endpoint.
type call struct {
	*Server
	r       *http.Request
	header  http.Header // of the reply
	version int
	stream  bool     // the path is below stream
	names   []string // what stands in the path for a star

	triedCatchUp bool
	stale        bool // the catch-up failed
}

// catchUp applies every change that any node acknowledged before the request, once per request. Without a quorum
// the request goes on with local state, and the response says so.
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

// reply makes the reply to a request, whatever comes of it.
func (s *Server) reply(header http.Header, r *http.Request, path []string, write bool) (status int, answer any) {
	status, answer, err := s.answer(header, r, path, write)
	if err == nil {
		return status, answer
	}
	f, failed := errors.AsType[*failure](err)
	if !failed {
		f = fail(http.StatusInternalServerError, "InternalError", "%v", err)
	}
	return f.Status, f.body()
}

// answer finds the endpoint of a path and asks it.
func (s *Server) answer(header http.Header, r *http.Request, path []string, write bool) (status int, answer any, err error) {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	if !reads && !write {
		return 0, nil, fail(http.StatusMethodNotAllowed, "MethodDisabled", "method disabled")
	}
	if len(path) == 0 {
		return http.StatusOK, versions(), nil
	}
	c, list := &call{Server: s, r: r, header: header}, endpoints()
	c.triedCatchUp = r.RemoteAddr == "" // Get asks for this node's own view, within a short deadline
	if len(path) > 1 && path[0] == ownName {
		path, list, c.version = path[1:], ownEndpoints(), lastVersion
		if path[0] != ownVersion {
			return 0, nil, notFound("UnknownVersion", "version")
		}
	} else if c.version, err = strconv.Atoi(path[0]); err != nil || c.version < firstVersion || c.version > lastVersion {
		return 0, nil, notFound("UnknownVersion", "version")
	}
	e := c.find(list, path[1:])
	if e == nil {
		return 0, nil, pathNotFound()
	}
	do := map[string]action{http.MethodGet: e.get, http.MethodHead: e.get, http.MethodDelete: e.delete, http.MethodPost: e.post, http.MethodPatch: e.patch}[r.Method]
	if do == nil {
		return 0, nil, fail(http.StatusMethodNotAllowed, "MethodNotSupported", "method not supported")
	}
	if status, answer, err = do(c); err == nil && reads && r.URL.Query().Has("fields") {
		answer, err = restrict(answer, strings.Split(r.URL.Query().Get("fields"), ","))
	}
	return status, answer, err
}

func versions() (list []int) {
	for v := firstVersion; v <= lastVersion; v++ {
		list = append(list, v)
	}
	return list
}

// find returns the endpoint of a path, which may have names of things in it.
func (c *call) find(list []endpoint, path []string) *endpoint {
	for _, e := range list {
		want := ascii.Fields(strings.ReplaceAll(e.path, "/", " "))
		have := path
		if n := len(want); n > 0 && want[n-1] == "**" && len(path) >= n {
			have = append(slices.Clone(path[:n-1]), strings.Join(path[n-1:], "/"))
		}
		if len(want) != len(have) || e.since > c.version || strings.HasPrefix(e.path, "stream") && !c.Balancer.Streams() {
			continue
		}
		c.names = c.names[:0]
		if slices.EqualFunc(want, have, func(w, p string) bool {
			if w[0] == '*' {
				c.names = append(c.names, p)
			}
			return w == p || w[0] == '*'
		}) {
			c.stream = strings.HasPrefix(e.path, "stream")
			return &e
		}
	}
	return nil
}

// restrict leaves only some members of an object, or of each object of a collection. No names at all ask what a collection
// has.
func restrict(answer any, fields []string) (any, error) {
	if _, stream := answer.(http.Handler); stream {
		return answer, nil
	}
	objects, isCollection := answer.(collection)
	if !isCollection {
		return only(answer, fields)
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
		if out[name], err = only(o, fields); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// only leaves some members of an object; what is none stays as it is.
func only(object any, fields []string) (any, error) {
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

// localAddr is the address that the client has reached.
func localAddr(r *http.Request) string {
	at, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok || at.IP == nil {
		return "unix:"
	}
	return at.IP.String()
}
