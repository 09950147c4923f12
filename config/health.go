package config

import (
	"strconv"
	"strings"
	"time"
)

// Defaults of health_check.
const (
	defaultCheckInterval = 5 * time.Second
	defaultCheckURI      = "/"
)

// setHealthCheck parses a health_check directive.
func setHealthCheck(s *scope, d *Directive) error {
	h := HealthCheck{Pos: d.Pos, Interval: defaultCheckInterval, Fails: 1, Passes: 1, URI: defaultCheckURI}
	seen := map[string]bool{}
	for _, p := range d.Args {
		name, _, _ := strings.Cut(p, "=")
		if seen[name] {
			return d.Pos.Errorf(`duplicate parameter "%s"`, p)
		}
		ok := false
		switch onlyHTTP := name == "uri" || name == "type" || name == "keepalive_time"; {
		case s.context != InStreamServer:
			ok = h.parseParam(p)
		case p == "udp":
			h.UDP, ok = true, true
		case !onlyHTTP:
			ok = h.parseParam(p)
		}
		if seen[name] = true; !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, p)
		}
	}
	switch {
	case h.Persistent && !h.Mandatory:
		return d.Pos.Errorf(`"persistent" requires "mandatory"`)
	case h.GRPC && (seen["uri"] || seen["match"]):
		return d.Pos.Errorf(`"type=grpc" cannot be used with "uri" or "match"`)
	case !h.GRPC && (seen["grpc_service"] || seen["grpc_status"]):
		return d.Pos.Errorf(`"grpc_service" and "grpc_status" require "type=grpc"`)
	}
	list := &s.server.Stream.HealthChecks
	if s.location != nil {
		list = &s.location.HealthChecks
	}
	*list = append(*list, h)
	return nil
}

func (h *HealthCheck) parseParam(p string) (ok bool) {
	name, v, hasValue := strings.Cut(p, "=")
	if !hasValue {
		switch name {
		case "local":
			h.Local = true
		case "mandatory":
			h.Mandatory = true
		case "persistent":
			h.Persistent = true
		default:
			return false
		}
		return true
	}
	switch name {
	case "interval":
		h.Interval, ok = parseTime(v, false)
		return ok && h.Interval > 0
	case "jitter":
		h.Jitter, ok = parseTime(v, false)
	case "keepalive_time":
		h.KeepaliveTime, ok = parseTime(v, false)
	case "fails":
		h.Fails, ok = parseNumber(v)
		return ok && h.Fails > 0
	case "passes":
		h.Passes, ok = parseNumber(v)
		return ok && h.Passes > 0
	case "port":
		n, valid := parseNumber(v)
		h.Port, ok = uint16(n), valid && n > 0 && n <= 65535
	default:
		return h.parseProbeParam(name, v)
	}
	return ok
}

// parseProbeParam parses a parameter that defines the probe request or its expected response.
func (h *HealthCheck) parseProbeParam(name, v string) (ok bool) {
	switch name {
	case "uri":
		h.URI, ok = v, strings.HasPrefix(v, "/") && !strings.ContainsFunc(v, func(c rune) bool { return c <= ' ' || c == 0x7f })
	case "match":
		h.MatchName, ok = v, v != ""
	case "type":
		h.GRPC, ok = v == "grpc", v == "grpc" || v == "http"
	case "grpc_service":
		h.GRPCService, ok = v, true
	case "grpc_status":
		h.GRPCStatus, ok = parseNumber(v)
	}
	return ok
}

// setMatch parses a match block.
func setMatch(s *scope, d *Directive) error {
	m := &Match{Pos: d.Pos, Name: d.Args[0]}
	if findDeclared[Match](s.builder, s.http, "match", m.Name) != nil {
		return d.Pos.Errorf(`duplicate match "%s"`, m.Name)
	}
	for _, line := range d.Block {
		if line.Open {
			return line.Pos.Errorf(`unexpected "{"`)
		}
		read := m.parseLine
		if s.context == InStream {
			read = m.parseStreamLine
		}
		if err := read(line); err != nil {
			return err
		}
	}
	declare(s.builder, s.http, "match", m.Name, m)
	s.http.Matches = append(s.http.Matches, m)
	return nil
}

// parseLine parses one test of an http match block.
func (m *Match) parseLine(d *Directive) error {
	switch d.Name {
	case "status":
		if m.Status != nil {
			return directiveError(d, "is duplicate")
		}
		return m.parseStatus(d)
	case "header":
		return m.parseHeader(d)
	case "body":
		if m.Body != nil {
			return directiveError(d, "is duplicate")
		}
		return m.parseBody(d)
	case "require":
		return m.parseRequire(d)
	}
	return d.Pos.Errorf(`unknown directive "%s"`, d.Name)
}

// parseStreamLine parses one line of a stream match block.
func (m *Match) parseStreamLine(d *Directive) error {
	if m.Session == nil {
		m.Session = &MatchSession{}
	}
	switch {
	case d.Name != "send" && d.Name != "expect":
		return d.Pos.Errorf(`unknown directive "%s"`, d.Name)
	case d.Name == "expect" && len(d.Args) == 2 && (d.Args[0] == "~" || d.Args[0] == "~*"):
		m.Session.Regex = &Regex{Pattern: d.Args[1], NoCase: d.Args[0] == "~*", Pos: d.Pos}
	case len(d.Args) != 1:
		return argCountError(d)
	case d.Name == "send":
		m.Session.Send = unescapeHex(d.Args[0])
	default:
		m.Session.Expect = unescapeHex(d.Args[0])
	}
	return nil
}

// unescapeHex replaces each "\xHH" escape with its byte.
func unescapeHex(s string) string {
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, `\x`)
		b.WriteString(before)
		if !found {
			return b.String()
		}
		if c, err := strconv.ParseUint(after[:min(2, len(after))], 16, 8); err == nil && len(after) >= 2 {
			b.WriteByte(byte(c))
			s = after[2:]
		} else {
			b.WriteString(`\x`)
			s = after
		}
	}
}

func (m *Match) parseStatus(d *Directive) error {
	m.Status = &MatchStatus{}
	list := d.Args
	if len(list) > 0 && list[0] == "!" {
		m.Status.Not, list = true, list[1:]
	}
	if len(list) == 0 {
		return argCountError(d)
	}
	for _, word := range list {
		first, last, isRange := strings.Cut(word, "-")
		if !isRange {
			last = first
		}
		r := StatusRange{parseStatusCode(first), parseStatusCode(last)}
		if r.First == 0 || r.Last < r.First {
			return d.Pos.Errorf(`invalid status "%s"`, word)
		}
		m.Status.Ranges = append(m.Status.Ranges, r)
	}
	return nil
}

// parseStatusCode returns 0 if word is not a valid status code.
func parseStatusCode(word string) int {
	n, err := strconv.ParseUint(word, 10, 16)
	if err != nil || n < 100 || n > 999 {
		return 0
	}
	return int(n)
}

func (m *Match) parseHeader(d *Directive) error {
	h := MatchHeader{Pos: d.Pos}
	switch a := d.Args; {
	case len(a) == 1:
		h.Name = a[0]
	case len(a) == 2 && a[0] == "!":
		h.Name, h.Op = a[1], MatchAbsent
	case len(a) == 3:
		h.Name = a[0]
		op, ok := lookupKeywordExact([]keyword[MatchOp]{{"=", MatchEqual}, {"!=", MatchNotEqual}, {"~", MatchLike}, {"!~", MatchNotLike}}, a[1])
		if !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, a[1])
		}
		if h.Op = op; op == MatchLike || op == MatchNotLike {
			h.Regex = &Regex{Pattern: a[2], Pos: d.Pos}
		} else {
			h.Value = a[2]
		}
	default:
		return argCountError(d)
	}
	if h.Name == "" || h.Name == "!" {
		return d.Pos.Errorf(`invalid header name "%s"`, h.Name)
	}
	m.Headers = append(m.Headers, h)
	return nil
}

func (m *Match) parseBody(d *Directive) error {
	if len(d.Args) != 2 {
		return argCountError(d)
	}
	if op := d.Args[0]; op != "~" && op != "!~" {
		return d.Pos.Errorf(`invalid parameter "%s"`, op)
	}
	m.Body = &MatchBody{Not: d.Args[0] == "!~", Regex: Regex{Pattern: d.Args[1], Pos: d.Pos}}
	return nil
}

func (m *Match) parseRequire(d *Directive) error {
	if len(d.Args) == 0 {
		return argCountError(d)
	}
	for i, a := range d.Args {
		if _, err := parseVariableName(d, a); err != nil {
			return err
		}
		m.Require = append(m.Require, d.text(i))
	}
	return nil
}

func argCountError(d *Directive) error {
	return d.Pos.Errorf(`invalid number of arguments in "%s" directive`, d.Name)
}

// checkHealthCheck resolves the match block of a health_check and checks that its location and upstream support it.
func (b *builder) checkHealthCheck(l *Location, h *HealthCheck) error {
	if h.MatchName != "" {
		if h.Match = findDeclared[Match](b, b.cfg.HTTP, "match", h.MatchName); h.Match == nil {
			return h.Pos.Errorf(`unknown match "%s"`, h.MatchName)
		}
	}
	p := l.Proxy
	if p == nil || p.Vars {
		return h.Pos.Errorf(`"health_check" requires "proxy_pass" or "grpc_pass" without variables in the same location`)
	}
	if h.GRPC && l.UpstreamSettings().HTTPVersion != HTTP20 {
		return h.Pos.Errorf(`"type=grpc" requires "grpc_pass"`)
	}
	u := b.findUpstream(p.Host)
	if u == nil {
		return h.Pos.Errorf(`"health_check" requires an upstream block, "%s" is none`, p.HostHeader)
	}
	if u.Zone == "" {
		return h.Pos.Errorf(`health checks require upstream "%s" to be in shared memory`, u.Name)
	}
	u.CheckFirst = u.CheckFirst || h.Mandatory
	return nil
}
