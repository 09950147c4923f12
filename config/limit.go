package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// This file is all that the configuration knows of limit_req and limit_conn,
// which are in package lb/limit.

// LimitSettings are the settings of limit_req and limit_conn.
type LimitSettings struct {
	LimitReq   []LimitReq
	LimitReqs  LimitRefusal
	LimitConn  []LimitConn
	LimitConns LimitRefusal
}

// LimitRefusal is what becomes of requests beyond a limit.
type LimitRefusal struct {
	Status   int    // 0: 503
	LogLevel string // "": error
	DryRun   bool
}

// LimitReq is one limit_req.
type LimitReq struct {
	Pos   Pos
	Zone  string
	Burst int
	Delay int // of the burst, how many are not held up; NoDelay: all
}

// NoDelay is the Delay that nodelay means.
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
	Of   string // its directive
	Name string
	Key  Text
	Size int64
	Rate int  // of limit_req_zone: requests in 1000 seconds
	Sync bool // the nodes of a cluster count together
}

// limitRows are the directives of limits in http.
func limitRows() []row {
	rows := []row{
		{name: "limit_req_zone", in: InHTTP, args: args3 | args4, many: true, set: setLimitZone},
		{name: "limit_req", in: inHTTPAll, args: argsMore1, many: true, set: setLimitReq},
		{name: "limit_conn_zone", in: InHTTP, args: args2, many: true, set: setLimitZone},
		{name: "limit_conn", in: inHTTPAll, args: args2, many: true, set: setLimitConn},
	}
	for name, at := range map[string]func(*scope) *LimitRefusal{
		"limit_req":  func(s *scope) *LimitRefusal { return &s.settings.LimitReqs },
		"limit_conn": func(s *scope) *LimitRefusal { return &s.settings.LimitConns },
	} {
		rows = append(rows,
			row{name: name + "_status", in: inHTTPAll, args: args1, set: func(s *scope, d *Directive) error {
				n, ok := parseNumber(d.Args[0])
				if !ok {
					return fail(d, "invalid number")
				}
				if n < 400 || n > 599 {
					return d.Pos.Errorf("value must be between 400 and 599")
				}
				at(s).Status = n
				return nil
			}},
			row{name: name + "_log_level", in: inHTTPAll, args: args1, set: enum(func(s *scope) *string { return &at(s).LogLevel },
				word[string]{"info", "info"}, word[string]{"notice", "notice"}, word[string]{"warn", "warn"}, word[string]{"error", "error"})},
			row{name: name + "_dry_run", in: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &at(s).DryRun })},
		)
	}
	return rows
}

// setLimitZone reads "key zone=name:size [rate=rate] [sync]".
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
			err = z.zone(a, v)
		case name == "rate" && z.Rate != 0:
			err = z.rate(a, v)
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
	if other := s.limitZone(z.Name); other != nil {
		if other.Of != z.Of {
			return d.Pos.Errorf(usedOtherwise, z.Name)
		}
		return d.Pos.Errorf(`%s "%s" is already bound to key "%s"`, d.Name, z.Name, other.Key.Value)
	}
	declare(s.builder, s.http, "limit zone", z.Name, z)
	s.http.LimitZones = append(s.http.LimitZones, z)
	return nil
}

// zone reads "name:size".
func (z *LimitZone) zone(arg, v string) error {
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

// rate reads requests per second, "r/s" or without a unit, or per minute, "r/m".
func (z *LimitZone) rate(arg, v string) error {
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
	add(s, d.Name, &s.settings.LimitReq)
	if slices.ContainsFunc(s.settings.LimitReq, func(o LimitReq) bool { return o.Zone == l.Zone }) {
		return fail(d, "is duplicate")
	}
	add(s, d.Name, &s.settings.LimitReq, l)
	s.wantLimitZone(d, l.Zone)
	return nil
}

func setLimitConn(s *scope, d *Directive) error {
	l := LimitConn{Pos: d.Pos, Zone: d.Args[0]}
	add(s, d.Name, &s.settings.LimitConn)
	if slices.ContainsFunc(s.settings.LimitConn, func(o LimitConn) bool { return o.Zone == l.Zone }) {
		return fail(d, "is duplicate")
	}
	n, err := strconv.Atoi(d.Args[1])
	switch {
	case err != nil || n <= 0:
		return d.Pos.Errorf(`invalid number of connections "%s"`, d.Args[1])
	case n > math.MaxUint16:
		return d.Pos.Errorf("connection limit must be less 65536")
	}
	l.Number = n
	add(s, d.Name, &s.settings.LimitConn, l)
	s.wantLimitZone(d, l.Zone)
	return nil
}

// wantLimitZone has a limit's zone looked for once all of them are known.
func (s *scope) wantLimitZone(d *Directive, name string) {
	s.after = append(s.after, func() error {
		switch z := s.limitZone(name); {
		case z == nil && s.unread > 0: // its line may be at fault
		case z == nil:
			return d.Pos.Errorf(`zero size shared memory zone "%s": no "%s_zone" declares it`, name, d.Name)
		case z.Of != d.Name+"_zone":
			return d.Pos.Errorf(usedOtherwise, name)
		}
		return nil
	})
}

const usedOtherwise = `the shared memory zone "%s" is already declared for a different use`

// limitZone finds a zone by its name, or nil.
func (s *scope) limitZone(name string) *LimitZone {
	return declared[LimitZone](s.builder, s.http, "limit zone", name)
}
