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
	LimitReq           []LimitReq
	LimitReqRejection  LimitRejection
	LimitConn          []LimitConn
	LimitConnRejection LimitRejection
}

// LimitRejection specifies how requests over a limit are rejected.
type LimitRejection struct {
	Status   int    // response status for a rejected request; 503 if zero
	LogLevel string // log level for rejections; "error" if empty
	DryRun   bool
}

// LimitReq is one limit_req.
type LimitReq struct {
	Pos   Pos
	Zone  string
	Burst int
	Delay int // number of burst requests served without delay; LimitReqNoDelay means all of them
}

// LimitReqNoDelay is the Delay value for the nodelay parameter.
const LimitReqNoDelay = math.MaxInt / 1000

// LimitConn is one limit_conn.
type LimitConn struct {
	Pos    Pos
	Zone   string
	Number int
}

// LimitZone is a limit_req_zone or limit_conn_zone.
type LimitZone struct {
	Pos       Pos
	Directive string // "limit_req_zone" or "limit_conn_zone"
	Name      string
	Key       Text
	Size      int64
	Rate      int  // limit_req_zone only: requests per 1000 seconds
	Sync      bool // counters are shared across the cluster
}

func limitDirectives() []directiveSpec {
	specs := []directiveSpec{
		{name: "limit_req_zone", allowedContexts: InHTTP, allowedArgs: args3 | args4, repeatable: true, apply: setLimitZone},
		repeatableHTTPSpec("limit_req", args1OrMore, setLimitReq),
		{name: "limit_conn_zone", allowedContexts: InHTTP, allowedArgs: args2 | args3, repeatable: true, apply: setLimitZone},
		repeatableHTTPSpec("limit_conn", args2, setLimitConn),
	}
	for name, at := range map[string]func(*blockScope) *LimitRejection{
		"limit_req":  func(s *blockScope) *LimitRejection { return &s.settings.LimitReqRejection },
		"limit_conn": func(s *blockScope) *LimitRejection { return &s.settings.LimitConnRejection },
	} {
		specs = append(specs,
			httpDirectiveSpec(name+"_status", args1, boundedNumberSetter(400, 599, func(s *blockScope) *int { return &at(s).Status })),
			directiveSpec{
				name:            name + "_log_level",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1,
				apply: enumSetter(func(s *blockScope) *string { return &at(s).LogLevel },
					keywordValue[string]{"info", "info"}, keywordValue[string]{"notice", "notice"},
					keywordValue[string]{"warn", "warn"}, keywordValue[string]{"error", "error"}),
			},
			directiveSpec{
				name:            name + "_dry_run",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     argsFlag,
				apply:           flagSetter(func(s *blockScope) *bool { return &at(s).DryRun }),
			},
		)
	}
	return specs
}

// setLimitZone parses "key zone=name:size [rate=rate] [sync]".
func setLimitZone(s *blockScope, d *Directive) error {
	z := &LimitZone{Pos: d.Pos, Directive: d.Name, Key: d.argText(0)}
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
		case a == "sync":
			z.Sync = true
		default:
			err = invalidParam(d, a)
		}
		if err != nil {
			return err
		}
	}
	if z.Name == "" {
		return d.Pos.Errorf(`"%s" must have "zone" parameter`, d.Name)
	}
	if other := s.findLimitZone(z.Name); other != nil {
		if other.Directive != z.Directive {
			return d.Pos.Errorf(zoneConflictFormat, z.Name)
		}
		return d.Pos.Errorf(`%s "%s" is already bound to key "%s"`, d.Name, z.Name, other.Key.Value)
	}
	recordDeclaration(s.builder, s.httpBlock, "limit zone", z.Name, z)
	s.httpBlock.LimitZones = append(s.httpBlock.LimitZones, z)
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
	z.Name = name
	z.Size = size
	return nil
}

// parseRate parses requests per second ("r/s" or no unit) or per minute ("r/m").
func (z *LimitZone) parseRate(arg, v string) error {
	scale := 1
	if rest, ok := strings.CutSuffix(v, "r/m"); ok {
		v = rest
		scale = 60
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

func setLimitReq(s *blockScope, d *Directive) error {
	l := LimitReq{Pos: d.Pos}
	for _, a := range d.Args {
		name, v, found := strings.Cut(a, "=")
		n, ok := parseNumber(v)
		switch {
		case name == "zone" && found:
			l.Zone = v
			continue
		case name == "burst" && found:
			l.Burst = min(n, LimitReqNoDelay)
		case name == "delay" && found:
			l.Delay = min(n, LimitReqNoDelay)
		case a == "nodelay":
			l.Delay = LimitReqNoDelay
			continue
		default:
			return invalidParam(d, a)
		}
		if !ok || n == 0 {
			return d.Pos.Errorf(`invalid %s value "%s"`, name, a)
		}
	}
	if l.Zone == "" {
		return d.Pos.Errorf(`"%s" must have "zone" parameter`, d.Name)
	}
	appendOverridingInherited(s, d.Name, &s.settings.LimitReq)
	if slices.ContainsFunc(s.settings.LimitReq, func(o LimitReq) bool { return o.Zone == l.Zone }) {
		return directiveError(d, "is duplicate")
	}
	appendOverridingInherited(s, d.Name, &s.settings.LimitReq, l)
	s.requireLimitZone(d, l.Zone)
	return nil
}

func setLimitConn(s *blockScope, d *Directive) error {
	l := LimitConn{Pos: d.Pos, Zone: d.Args[0]}
	appendOverridingInherited(s, d.Name, &s.settings.LimitConn)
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
	appendOverridingInherited(s, d.Name, &s.settings.LimitConn, l)
	s.requireLimitZone(d, l.Zone)
	return nil
}

// requireLimitZone schedules a check that the zone exists, to run once all zones are declared.
func (s *blockScope) requireLimitZone(d *Directive, name string) {
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		switch z := s.findLimitZone(name); {
		case z == nil && s.errorCount > 0: // no second error: the zone may be missing because its declaration was invalid
		case z == nil:
			return d.Pos.Errorf(`zero size shared memory zone "%s": no "%s_zone" declares it`, name, d.Name)
		case z.Directive != d.Name+"_zone":
			return d.Pos.Errorf(zoneConflictFormat, name)
		}
		return nil
	})
}

const zoneConflictFormat = `the shared memory zone "%s" is already declared for a different use`

// findLimitZone returns the zone with the given name, or nil.
func (s *blockScope) findLimitZone(name string) *LimitZone {
	return findDeclared[LimitZone](s.builder, s.httpBlock, "limit zone", name)
}
