package config

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config/ascii"
)

// This file is what the configuration knows of watching weir and of changing it while it runs: the API, and the zones
// whose requests are counted.

// APIAccess is what the api of a location lets its clients do.
type APIAccess uint8

// Values of api.
const (
	APIOff   APIAccess = iota
	APIRead            // api, or api write=off
	APIWrite           // api write=on
)

// setAPI reads "api [write=on|off]".
func setAPI(s *scope, d *Directive) error {
	access := APIRead
	if len(d.Args) == 1 {
		v, ok := lookup([]word[APIAccess]{{"write=on", APIWrite}, {"write=off", APIRead}}, d.Args[0])
		if !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[0])
		}
		access = v
	}
	s.location.answerLike(&Location{API: access})
	return nil
}

// setStatusZone names the zone of a server, or of a location and those inside it, where "off" ends it.
func setStatusZone(s *scope, d *Directive) error {
	name := d.Args[0]
	if s.in&(InServer|InStreamServer) != 0 {
		s.server.StatusZone = name
		return nil
	}
	if name == "off" {
		name = ""
	}
	s.settings.LocationZone = name
	return nil
}

// Trace is trace_requests: which requests are kept with their ways.
type Trace struct {
	Number int           // how many; 0: none
	Slow   time.Duration // those that take as long are among them; 0: however long they take
	If     Text          // so are those for which it is neither empty nor "0"
}

// mostTraced bounds the memory for them.
const mostTraced = 100_000

// setTrace reads "trace_requests number [slow=time] [if=condition]".
func setTrace(s *scope, d *Directive) error {
	t, ok := &s.http.Trace, false
	if t.Number, ok = parseNumber(d.Args[0]); !ok || t.Number < 1 || t.Number > mostTraced {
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

// lintAPI finds an API by which everybody may change upstreams.
func (b *builder) lintAPI() {
	for _, srv := range b.cfg.HTTP.Servers {
		if srv.TLS.VerifyClient == VerifyOn || !slices.ContainsFunc(srv.Listens, func(l Listen) bool { return !l.local() }) {
			continue
		}
		for _, l := range withInner(srv.Locations) {
			if l.API != APIWrite || l.Kind == MatchLimitExcept || l.Kind == MatchIf || l.Internal || l.guarded() || l.LimitExcept != nil && l.LimitExcept.Body.guarded() {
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

// guarded tells whether somebody is kept out.
func (l *Location) guarded() bool {
	return slices.ContainsFunc(l.AccessRules, func(r AccessRule) bool { return !r.Allow }) || l.AuthRequest != "" || len(l.Require) > 0 ||
		!l.AuthBasic.IsZero() && l.AuthBasic.Value != "off" || !l.JWT.Realm.IsZero() && l.JWT.Realm.Value != "off"
}

// local tells whether only this machine can reach an address.
func (l *Listen) local() bool {
	return l.Unix != "" || l.Addr.Addr().IsLoopback() || ascii.EqualFold(l.Host, "localhost")
}

// apiRows are the directives of this file.
func apiRows() []row {
	return []row{
		{name: "api", in: InLocation, args: args0 | args1, set: setAPI},
		{name: "metrics", in: InLocation, args: args0, set: answer(Location{Metrics: true}),
			why: "weir's own: the counters of this node in the format of Prometheus"},
		{name: "dashboard", in: InLocation, args: args0, set: answer(Location{Dashboard: true}),
			why: "weir's own: the page that shows what the API of the same server tells"},
		{name: "trace_requests", in: InHTTP, args: args1 | args2 | args3, set: setTrace,
			why: "weir's own: keeps the ways of requests that fail, are repeated or take long, for the API"},
		{name: "status_zone", in: InServer | InLocation | InLocationIf, args: args1, set: setStatusZone},
	}
}

// HasZoneSync reports whether a server of the stream block has the zone_sync directive. Such a server opens no port
// and is not in the model, so only its note is left.
func (c *Config) HasZoneSync() bool {
	return slices.ContainsFunc(c.Notes, func(n Note) bool { return n.Directive == "zone_sync" })
}
