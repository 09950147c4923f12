// Package registry is a fake service registry for tests. It serves the same services through Consul's HTTP API and the Kubernetes
// EndpointSlice API. cluster-test/e2e/clustering/registry_real_test.go checks weir against the real programs.
package registry

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
)

// Endpoint is an instance of a service.
type Endpoint struct {
	Addr        netip.AddrPort
	Host        string // if set, the registry has this name in place of the IP address
	Zone        string
	Node        string // the Consul node, or the name of the pod
	NotReady    bool
	Terminating bool // the pod is shutting down; the Consul API reports the instance as critical
	Unchecked   bool // the instance has no health check in Consul
}

func (e *Endpoint) host() string {
	if e.Host != "" {
		return e.Host
	}
	return e.Addr.Addr().String()
}

// Server is an http.Handler. The zero value has no endpoints and requires no token.
type Server struct {
	mu    sync.Mutex
	state state
}

// state is the content of a Server at one version. Its slices and maps are never modified.
type state struct {
	version               int
	changed               chan struct{}
	anyService            service            // the answer for every name, as long as services is empty
	services              map[string]service // by name
	token                 string
	consul                ConsulOptions
	customResponseHandler http.HandlerFunc // if not nil, handles the request instead of the normal response
}

type service struct {
	version   int // of the last change
	endpoints []Endpoint
	deleted   bool
}

// find returns the service with the given name.
func (s *state) find(name string) service {
	if found, ok := s.services[name]; ok {
		return found
	}
	if len(s.services) == 0 {
		return s.anyService
	}
	return service{deleted: true}
}

func (s *Server) update(change func(*state)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.version++
	change(&s.state)
	if s.state.changed != nil {
		close(s.state.changed)
	}
	s.state.changed = make(chan struct{})
}

// SetEndpoints replaces the endpoints of a server that has one service, whatever name a client asks for.
func (s *Server) SetEndpoints(list ...Endpoint) {
	s.update(func(s *state) { s.anyService = service{version: s.version, endpoints: slices.Clone(list)} })
}

// SetService replaces the endpoints of one of several services.
func (s *Server) SetService(name string, list ...Endpoint) {
	s.putService(name, service{endpoints: slices.Clone(list)})
}

// DeleteService removes a service. Unlike a Kubernetes Service without endpoints, it then has no EndpointSlice.
func (s *Server) DeleteService(name string) { s.putService(name, service{deleted: true}) }

func (s *Server) putService(name string, value service) {
	s.update(func(s *state) {
		value.version = s.version
		services := map[string]service{}
		maps.Copy(services, s.services)
		services[name] = value
		s.services = services
	})
}

// RequireToken makes the server reject later requests that lack this authentication token.
func (s *Server) RequireToken(token string) { s.update(func(s *state) { s.token = token }) }

// SetCustomResponseHandler ends the watch requests in progress and makes h handle all later requests. nil restores the normal
// responses.
func (s *Server) SetCustomResponseHandler(h http.HandlerFunc) {
	s.update(func(s *state) { s.customResponseHandler = h })
}

// snapshot returns the current state as it applies to a request.
func (s *Server) snapshot(r *http.Request) state {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.changed == nil {
		s.state.changed = make(chan struct{})
	}
	now := s.state
	if now.token != "" && r.Header.Get("X-Consul-Token") != now.token && r.Header.Get("Authorization") != "Bearer "+now.token {
		now.customResponseHandler = func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "token rejected", http.StatusForbidden) }
	}
	return now
}

// Object is a JSON object.
type Object = map[string]any

// ServeHTTP serves Consul's queries and Kubernetes list and watch requests.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch now := s.snapshot(r); {
	case now.customResponseHandler != nil:
		now.customResponseHandler(w, r)
	case strings.HasPrefix(r.URL.Path, "/v1/"):
		s.serveConsul(w, r, now)
	default:
		s.serveKubernetes(w, r, now)
	}
}
