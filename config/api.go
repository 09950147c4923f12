package config

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// This file holds the directives for monitoring and runtime changes: the API and status zones.

// APIAccess is the access level that a location's api directive grants.
type APIAccess uint8

// Values of api.
const (
	APIOff   APIAccess = iota
	APIRead            // api, or api write=off
	APIWrite           // api write=on
)

// setAPI parses "api [write=on|off]".
func setAPI(s *scope, d *Directive) error {
	access := APIRead
	if len(d.Args) == 1 {
		v, ok := lookupKeyword([]keyword[APIAccess]{{"write=on", APIWrite}, {"write=off", APIRead}}, d.Args[0])
		if !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[0])
		}
		access = v
	}
	s.location.copyHandler(&Location{API: access})
	return nil
}

// setStatusZone sets the status zone of a server or location. Nested locations inherit a location's zone unless they
// specify "off".
func setStatusZone(s *scope, d *Directive) error {
	name := d.Args[0]
	if s.context&(InServer|InStreamServer) != 0 {
		s.server.StatusZone = name
		return nil
	}
	if name == "off" {
		name = ""
	}
	s.settings.LocationZone = name
	return nil
}

// Trace holds trace_requests, which selects the requests whose traces are retained.
type Trace struct {
	Number int           // number of traces to retain; 0 disables tracing
	Slow   time.Duration // also trace requests that take at least this long; 0 disables
	If     Text          // also trace requests for which this is neither empty nor "0"
}

// maxTracedRequests bounds the memory used for traces.
const maxTracedRequests = 100_000

// setTrace parses "trace_requests number [slow=time] [if=condition]".
func setTrace(s *scope, d *Directive) error {
	t, ok := &s.http.Trace, false
	if t.Number, ok = parseNumber(d.Args[0]); !ok || t.Number < 1 || t.Number > maxTracedRequests {
		return d.Pos.Errorf(`invalid number "%s"`, d.Args[0])
	}
	for _, p := range d.Args[1:] {
		name, v, _ := strings.Cut(p, "=")
		ok := false
		switch name {
		case "slow":
			t.Slow, ok = parseTime(v, false)
		case "if":
			t.If, ok = Text{Value: v, Pos: d.Pos}, v != ""
			d.texts = append(d.texts, t.If)
		}
		if !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, p)
		}
	}
	return nil
}

// lintAPI warns about a writable API that has no access control.
func (b *builder) lintAPI() {
	for _, srv := range b.cfg.HTTP.Servers {
		if srv.TLS.VerifyClient == VerifyOn || !slices.ContainsFunc(srv.Listens, func(l Listen) bool { return !l.isLocal() }) {
			continue
		}
		for _, l := range flattenLocations(srv.Locations) {
			if l.API != APIWrite || l.Kind == MatchLimitExcept || l.Kind == MatchIf || l.Internal || l.hasAccessControl() || l.LimitExcept != nil && l.LimitExcept.Body.hasAccessControl() {
				continue
			}
			b.cfg.Warnings = append(b.cfg.Warnings, Warning{
				Pos:  l.Pos,
				Msg:  `"api write=on" lets everybody change upstreams who reaches the server`,
				Hint: `"allow 127.0.0.1; deny all;" in the location lets in this machine only`,
			})
		}
	}
}

// hasAccessControl reports whether l has a deny rule or requires authentication.
func (l *Location) hasAccessControl() bool {
	return slices.ContainsFunc(l.AccessRules, func(r AccessRule) bool { return !r.Allow }) || l.AuthRequest != "" || len(l.Require) > 0 ||
		!l.AuthBasic.IsZero() && l.AuthBasic.Value != "off" || !l.JWT.Realm.IsZero() && l.JWT.Realm.Value != "off"
}

// isLocal reports whether the address is reachable only from this host.
func (l *Listen) isLocal() bool {
	return l.Unix != "" || l.Addr.Addr().IsLoopback() || ascii.EqualFold(l.Host, "localhost")
}

func apiDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "api", contexts: InLocation, args: args0 | args1, set: setAPI},
		{name: "metrics", contexts: InLocation, args: args0, set: setHandler(Location{Metrics: true}),
			reason: "weir's own: the counters of this node in the format of Prometheus"},
		{name: "dashboard", contexts: InLocation, args: args0, set: setHandler(Location{Dashboard: true}),
			reason: "weir's own: the page that shows what the API of the same server tells"},
		{name: "trace_requests", contexts: InHTTP, args: args1 | args2 | args3, set: setTrace,
			reason: "weir's own: keeps the ways of requests that fail, are repeated or take long, for the API"},
		{name: "status_zone", contexts: InServer | InLocation | InLocationIf, args: args1, set: setStatusZone},
	}
}

// HasZoneSync reports whether a stream server has the zone_sync directive. Such a server opens no port and is left out
// of the model, so only its Note remains.
func (c *Config) HasZoneSync() bool {
	return slices.ContainsFunc(c.Notes, func(n Note) bool { return n.Directive == "zone_sync" })
}
