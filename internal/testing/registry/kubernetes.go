package registry

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

func (s *Server) serveKubernetes(w http.ResponseWriter, r *http.Request, now state) {
	query := r.URL.Query()
	out := json.NewEncoder(w)
	switch {
	case !query.Has("watch"):
		items := []Object{}
		for _, name := range now.selectedServices(r) {
			items = append(items, now.endpointSlices(name)...)
		}
		_ = out.Encode(Object{"metadata": Object{"resourceVersion": now.resourceVersion()}, "items": items})
	case query.Get("resourceVersion") != now.resourceVersion(): // old resource versions are not stored, so watching from one returns 410 Gone
		_ = out.Encode(Object{"type": "ERROR", "object": Object{"code": http.StatusGone, "message": "too old resource version"}})
	default:
		s.serveWatch(w, r, now)
	}
}

func (s *Server) serveWatch(w http.ResponseWriter, r *http.Request, now state) {
	out := json.NewEncoder(w)
	seconds, _ := strconv.Atoi(r.URL.Query().Get("timeoutSeconds"))
	timeout := time.After(time.Duration(cmp.Or(seconds, 1800)) * time.Second)
	for now.customResponseHandler == nil {
		w.(http.Flusher).Flush()
		select {
		case <-now.changed:
		case <-timeout:
			return
		case <-r.Context().Done():
			return
		}
		before := now
		now = s.snapshot(r)
		for _, name := range now.selectedServices(r) {
			if now.find(name).version == before.find(name).version {
				continue
			}
			old := before.endpointSlices(name)
			current := now.endpointSlices(name)
			for _, slice := range current {
				_ = out.Encode(Object{"type": "MODIFIED", "object": slice})
			}
			for _, slice := range old[min(len(current), len(old)):] {
				slice["metadata"].(Object)["resourceVersion"] = now.resourceVersion()
				_ = out.Encode(Object{"type": "DELETED", "object": slice})
			}
		}
	}
}

func (s *state) resourceVersion() string { return strconv.Itoa(s.version + 1) }

// selectedServices returns the names of the Services that the request's label selector matches.
func (s *state) selectedServices(r *http.Request) []string {
	if _, name, ok := strings.Cut(r.URL.Query().Get("labelSelector"), "="); ok {
		return []string{name}
	}
	return slices.Sorted(maps.Keys(s.services))
}

// endpointSlices returns one EndpointSlice for each address type and port number of a Service, or a single empty one.
func (s *state) endpointSlices(name string) (list []Object) {
	service := s.find(name)
	if service.deleted {
		return nil
	}
	order := func(a, b Endpoint) int {
		return cmp.Or(cmp.Compare(a.addressType(), b.addressType()), cmp.Compare(a.Addr.Port(), b.Addr.Port()))
	}
	rest := slices.SortedStableFunc(slices.Values(service.endpoints), order)
	for len(rest) > 0 || len(list) == 0 {
		n := 0
		for n < len(rest) && order(rest[n], rest[0]) == 0 {
			n++
		}
		slice := EndpointSlice(name, fmt.Sprint(name, "-", len(list)), rest[:n])
		slice["metadata"].(Object)["resourceVersion"] = s.resourceVersion()
		list = append(list, slice)
		rest = rest[n:]
	}
	return list
}

func (e *Endpoint) addressType() string {
	switch addr, err := netip.ParseAddr(e.host()); {
	case err != nil:
		return "FQDN"
	case addr.Is6():
		return "IPv6"
	}
	return "IPv4"
}

// EndpointSlice returns the Kubernetes object for endpoints that all have the same address type and port. It names the port
// "http", or leaves it out if it is 0.
func EndpointSlice(service, name string, endpoints []Endpoint) Object {
	var list, ports []Object
	addressType := "IPv4"
	for _, e := range endpoints {
		addressType = e.addressType()
		if e.Addr.Port() != 0 {
			ports = []Object{{"name": "http", "port": e.Addr.Port()}}
		}
		endpoint := Object{
			"addresses": []string{e.host()}, "zone": e.Zone,
			"conditions": Object{"ready": !e.NotReady && !e.Terminating, "serving": !e.NotReady, "terminating": e.Terminating},
		}
		if e.Node != "" {
			endpoint["targetRef"] = Object{"kind": "Pod", "name": e.Node}
		}
		list = append(list, endpoint)
	}
	return Object{
		"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": addressType, "ports": ports, "endpoints": list,
		"metadata": Object{"name": name, "labels": Object{"kubernetes.io/service-name": service}},
	}
}
