package ingress

import (
	"slices"

	"github.com/weir-lb/weir/config"
)

// readSharedLoad makes the upstreams balance by load, unless the ConfigMap selects a method. Round robin has no use for the counts.
func (s *settings) readSharedLoad() {
	switch v := s.values["shared-load"]; {
	case !v.isTrue():
	case !s.isClustered():
		s.findings.add(v.name, Ignored, `it needs a cluster: the chart's value "cluster", or --cluster-join`)
		delete(s.values, v.name)
	case !s.values["load-balance"].isSet():
		s.values["load-balance"] = value{name: "load-balance", text: "ewma", pos: v.pos}
	}
}

// withSharedLoad returns the arguments of a zone that counts requests or connections.
func (s *settings) withSharedLoad(args ...string) []string {
	if s.values["shared-load"].isTrue() {
		return append(args, "sync")
	}
	return args
}

// upstreamZone returns the zone of an upstream with a balancing method.
func (s *settings) upstreamZone(at config.Pos, name string, method directives) directives {
	if slices.ContainsFunc(method, func(d *config.Directive) bool { return d.Name == "least_time" || d.Name == "least_conn" }) {
		return one(at, "zone", s.withSharedLoad(name, "64k")...)
	}
	return one(at, "zone", name, "64k")
}

// upstreamKeepalive returns the limits on reusing connections that differ from weir's defaults.
func (s *settings) upstreamKeepalive() (list directives) {
	idle := s.values["upstream-keepalive-connections"]
	list.add(idle.pos, "keepalive", idle.text)
	requests := s.values["upstream-keepalive-requests"]
	list.add(requests.pos, "keepalive_requests", requests.text)
	for _, name := range []string{"timeout", "time"} {
		if v := s.values["upstream-keepalive-"+name]; v.pos != defaultsPos {
			list.add(v.pos, "keepalive_"+name, v.text)
		}
	}
	return list
}
