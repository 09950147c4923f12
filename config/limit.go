package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// This file holds the settings and directives of limit_req and limit_conn, which package lb/limit implements.

// LimitSettings holds the limit_req and limit_conn settings.
type LimitSettings struct {
	LimitReq   []LimitReq
	LimitReqs  LimitRejection
	LimitConn  []LimitConn
	LimitConns LimitRejection
}

// LimitRejection specifies how requests over a limit are rejected.
type LimitRejection struct {
	Status   int    // 503 if zero
	LogLevel string // "error" if empty
	DryRun   bool
}

// LimitReq is one limit_req.
type LimitReq struct {
	Pos   Pos
	Zone  string
	Burst int
	Delay int // number of burst requests that are not delayed; NoDelay for all
}

// NoDelay is the Delay value for the nodelay parameter.
const NoDelay = math.MaxInt / 1000

// LimitConn is one limit_conn.
type LimitConn struct {
	Pos    Pos
	Zone   string
	Number int
}

// LimitZone is a limit_req_zone or limit_conn_zone.
type LimitZone struct {
	Pos  Pos
	Of   string // name of the declaring directive
	Name string
	Key  Text
	Size int64
	Rate int  // limit_req_zone only: requests per 1000 seconds
	Sync bool // counters are shared across the cluster
}

func limitDirectives() []directiveSpec {
	specs := []directiveSpec{
		{name: "limit_req_zone", contexts: InHTTP, args: args3 | args4, repeatable: true, set: setLimitZone},
		{name: "limit_req", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: setLimitReq},
		{name: "limit_conn_zone", contexts: InHTTP, args: args2, repeatable: true, set: setLimitZone},
		{name: "limit_conn", contexts: inHTTPAll, args: args2, repeatable: true, set: setLimitConn},
	}
	for name, at := range map[string]func(*scope) *LimitRejection{
		"limit_req":  func(s *scope) *LimitRejection { return &s.settings.LimitReqs },
		"limit_conn": func(s *scope) *LimitRejection { return &s.settings.LimitConns },
	} {
		specs = append(specs,
			directiveSpec{name: name + "_status", contexts: inHTTPAll, args: args1, set: func(s *scope, d *Directive) error {
				n, ok := parseNumber(d.Args[0])
				if !ok {
					return directiveError(d, "invalid number")
				}
				if n < 400 || n > 599 {
					return d.Pos.Errorf("value must be between 400 and 599")
				}
				at(s).Status = n
				return nil
			}},
			directiveSpec{name: name + "_log_level", contexts: inHTTPAll, args: args1, set: enum(func(s *scope) *string { return &at(s).LogLevel },
				keyword[string]{"info", "info"}, keyword[string]{"notice", "notice"}, keyword[string]{"warn", "warn"}, keyword[string]{"error", "error"})},
			directiveSpec{name: name + "_dry_run", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &at(s).DryRun })},
		)
	}
	return specs
}

// setLimitZone parses "key zone=name:size [rate=rate] [sync]".
func setLimitZone(s *scope, d *Directive) error {
	z := &LimitZone{Pos: d.Pos, Of: d.Name, Key: d.text(0)}
	if d.Name == "limit_req_zone" {
		z.Rate = 1000
	}
	for _, a := range d.Args[1:] {
		name, v, _ := strings.Cut(a, "=")
		var err error
		switch {
		case name == "zone" && a != name:
			err = z.parseZone(a, v)
		case name == "rate" && z.Rate != 0:
			err = z.parseRate(a, v)
		case a == "sync" && z.Rate != 0:
			z.Sync = true
		default:
			err = d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
		if err != nil {
			return err
		}
	}
	if z.Name == "" {
		return d.Pos.Errorf(`"%s" must have "zone" parameter`, d.Name)
	}
	if other := s.findLimitZone(z.Name); other != nil {
		if other.Of != z.Of {
			return d.Pos.Errorf(zoneConflictFormat, z.Name)
		}
		return d.Pos.Errorf(`%s "%s" is already bound to key "%s"`, d.Name, z.Name, other.Key.Value)
	}
	declare(s.builder, s.http, "limit zone", z.Name, z)
	s.http.LimitZones = append(s.http.LimitZones, z)
	return nil
}

// parseZone parses "name:size".
func (z *LimitZone) parseZone(arg, v string) error {
	name, bytes, found := strings.Cut(v, ":")
	size, ok := parseSize(bytes)
	if !found || !ok {
		return z.Pos.Errorf(`invalid zone size "%s"`, arg)
	}
	if size < 8*pageSize {
		return z.Pos.Errorf(`zone "%s" is too small`, arg)
	}
	z.Name, z.Size = name, size
	return nil
}

// parseRate parses requests per second ("r/s" or no unit) or per minute ("r/m").
func (z *LimitZone) parseRate(arg, v string) error {
	scale := 1
	if rest, ok := strings.CutSuffix(v, "r/m"); ok {
		v, scale = rest, 60
	} else {
		v = strings.TrimSuffix(v, "r/s")
	}
	n, ok := parseNumber(v)
	if !ok || n == 0 {
		return z.Pos.Errorf(`invalid rate "%s"`, arg)
	}
	z.Rate = min(n, math.MaxInt32) * 1000 / scale
	return nil
}

func setLimitReq(s *scope, d *Directive) error {
	l := LimitReq{Pos: d.Pos}
	for _, a := range d.Args {
		name, v, found := strings.Cut(a, "=")
		n, ok := parseNumber(v)
		switch {
		case name == "zone" && found:
			l.Zone = v
			continue
		case name == "burst" && found:
			l.Burst = min(n, NoDelay)
		case name == "delay" && found:
			l.Delay = min(n, NoDelay)
		case a == "nodelay":
			l.Delay = NoDelay
			continue
		default:
			return d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
		if !ok || n == 0 {
			return d.Pos.Errorf(`invalid %s value "%s"`, name, a)
		}
	}
	if l.Zone == "" {
		return d.Pos.Errorf(`"%s" must have "zone" parameter`, d.Name)
	}
	appendList(s, d.Name, &s.settings.LimitReq)
	if slices.ContainsFunc(s.settings.LimitReq, func(o LimitReq) bool { return o.Zone == l.Zone }) {
		return directiveError(d, "is duplicate")
	}
	appendList(s, d.Name, &s.settings.LimitReq, l)
	s.requireLimitZone(d, l.Zone)
	return nil
}

func setLimitConn(s *scope, d *Directive) error {
	l := LimitConn{Pos: d.Pos, Zone: d.Args[0]}
	appendList(s, d.Name, &s.settings.LimitConn)
	if slices.ContainsFunc(s.settings.LimitConn, func(o LimitConn) bool { return o.Zone == l.Zone }) {
		return directiveError(d, "is duplicate")
	}
	n, err := strconv.Atoi(d.Args[1])
	switch {
	case err != nil || n <= 0:
		return d.Pos.Errorf(`invalid number of connections "%s"`, d.Args[1])
	case n > math.MaxUint16:
		return d.Pos.Errorf("connection limit must be less 65536")
	}
	l.Number = n
	appendList(s, d.Name, &s.settings.LimitConn, l)
	s.requireLimitZone(d, l.Zone)
	return nil
}

// requireLimitZone schedules a check that the zone exists, to run once all zones are declared.
func (s *scope) requireLimitZone(d *Directive, name string) {
	s.deferred = append(s.deferred, func() error {
		switch z := s.findLimitZone(name); {
		case z == nil && s.errorCount > 0: // its declaration may have failed to parse
		case z == nil:
			return d.Pos.Errorf(`zero size shared memory zone "%s": no "%s_zone" declares it`, name, d.Name)
		case z.Of != d.Name+"_zone":
			return d.Pos.Errorf(zoneConflictFormat, name)
		}
		return nil
	})
}

const zoneConflictFormat = `the shared memory zone "%s" is already declared for a different use`

// findLimitZone returns the zone with the given name, or nil.
func (s *scope) findLimitZone(name string) *LimitZone {
	return findDeclared[LimitZone](s.builder, s.http, "limit zone", name)
}
