package registry

import (
	"cmp"
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// leaderWait is how long Consul holds a consistent read while it has no leader.
const leaderWait = 7 * time.Second

// ConsulOptions selects how the Consul API behaves. The zero value is a current version with a leader and without ACLs.
type ConsulOptions struct {
	// Legacy behaves as Consul 1.7.3, which has no streaming backend and does not mark the results that ACLs have filtered.
	Legacy bool
	// ACLs enables ACLs. All requests may read everything, except as the next two fields say.
	ACLs         bool
	HideServices bool
	HiddenNode   string
	NoLeader     bool
	// Lagging makes stale reads return the lowest index, as from a server that has missed all changes.
	Lagging bool
}

// SetConsulOptions changes how the Consul API behaves. A change of permissions ends no blocking query.
func (s *Server) SetConsulOptions(o ConsulOptions) { s.update(func(s *state) { s.consul = o }) }

func (s *Server) serveConsul(w http.ResponseWriter, r *http.Request, now state) {
	query := r.URL.Query()
	switch {
	case r.URL.Path == "/v1/acl/token/self" && !now.consul.ACLs:
		http.Error(w, "ACL support disabled", http.StatusUnauthorized)
	case r.URL.Path == "/v1/acl/token/self":
		http.Error(w, "ACL not found", http.StatusForbidden)
	case strings.HasPrefix(r.URL.Path, "/v1/agent/health/service/name/") && now.consul.HideServices:
		http.Error(w, "Permission denied", http.StatusForbidden)
	case strings.HasPrefix(r.URL.Path, "/v1/agent/"):
		http.NotFound(w, r) // no service is registered with the agent itself
	case now.consul.NoLeader && !query.Has("stale"):
		select {
		case <-time.After(leaderWait):
		case <-r.Context().Done():
		}
		http.Error(w, "No cluster leader", http.StatusInternalServerError)
	default:
		s.serveConsulQuery(w, r, now)
	}
}

func (s *Server) serveConsulQuery(w http.ResponseWriter, r *http.Request, now state) {
	query := r.URL.Query()
	wait, _ := time.ParseDuration(cmp.Or(query.Get("wait"), "5m"))
	timeout := time.After(wait)
	for blocking := true; blocking && now.customResponseHandler == nil && query.Get("index") == now.consulIndex(r); {
		select {
		case <-now.changed:
			now = s.snapshot(r)
		case <-timeout:
			blocking = false
		case <-r.Context().Done():
			return
		}
	}
	if now.customResponseHandler != nil {
		now.customResponseHandler(w, r)
		return
	}
	body, filtered := now.consulBody(r.URL.Path)
	h := w.Header()
	h.Set("X-Consul-Index", now.consulIndex(r))
	h.Set("X-Consul-Knownleader", strconv.FormatBool(!now.consul.NoLeader))
	if !now.consul.Legacy {
		h.Set("X-Consul-Default-Acl-Policy", "allow")
		h.Set("X-Consul-Query-Backend", "blocking-query")
		if query.Has("index") && strings.HasPrefix(r.URL.Path, "/v1/health/service/") {
			h.Set("X-Consul-Query-Backend", "streaming")
		} else if filtered && r.Header.Get("X-Consul-Token") != "" {
			h.Set("X-Consul-Results-Filtered-By-ACLs", "true")
		}
	}
	_ = json.NewEncoder(w).Encode(body)
}

// consulIndex returns the index of the last change that concerns a query.
func (s *state) consulIndex(r *http.Request) string {
	version := 0
	switch {
	case s.consul.Lagging, r.URL.Path == "/v1/catalog/nodes":
	case strings.HasPrefix(r.URL.Path, "/v1/health/service/"):
		version = s.find(path.Base(r.URL.Path)).version
	default:
		for _, service := range s.services {
			version = max(version, service.version)
		}
	}
	return strconv.Itoa(version + 1)
}

// consulBody returns the response to a query, and whether ACLs have removed something from it.
func (s *state) consulBody(urlPath string) (body any, filtered bool) {
	list := []Object{}
	switch name := path.Base(urlPath); {
	case strings.HasPrefix(urlPath, "/v1/health/service/"):
		for _, e := range s.visibleInstances(name) {
			list = append(list, Object{
				"Node":    Object{"Node": e.consulNode()},
				"Service": Object{"Address": e.host(), "Port": e.Addr.Port(), "Meta": Object{"zone": e.Zone}},
				"Checks":  e.consulChecks(name),
			})
		}
		return list, len(list) < len(s.find(name).endpoints)
	case urlPath == "/v1/health/state/any":
		for name := range s.services {
			for _, e := range s.visibleInstances(name) {
				list = append(list, e.consulChecks(name)...)
			}
		}
	case urlPath == "/v1/catalog/services":
		tags := Object{}
		for name, service := range s.services {
			if len(service.endpoints) > 0 && !s.consul.HideServices {
				tags[name] = []string{}
			}
		}
		return tags, s.consul.HideServices
	case strings.HasPrefix(urlPath, "/v1/catalog/node/") && name == s.consul.HiddenNode:
		return nil, true
	case strings.HasPrefix(urlPath, "/v1/catalog/node/"):
		return Object{"Node": Object{"Node": name}, "Services": Object{}}, false
	}
	return list, false
}

func (s *state) visibleInstances(service string) []Endpoint {
	return slices.DeleteFunc(slices.Clone(s.find(service).endpoints), func(e Endpoint) bool {
		return s.consul.HideServices || e.consulNode() == s.consul.HiddenNode
	})
}

func (e *Endpoint) consulNode() string { return cmp.Or(e.Node, "node") }

func (e *Endpoint) consulChecks(service string) []Object {
	if e.Unchecked {
		return []Object{}
	}
	status := "passing"
	if e.NotReady || e.Terminating {
		status = "critical"
	}
	return []Object{{"Node": e.consulNode(), "CheckID": "service:" + e.Addr.String(), "ServiceName": service, "Status": status}}
}
