package config

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// setSticky parses an upstream's session persistence method.
func setSticky(s *scope, d *Directive) error {
	t := Sticky{Pos: d.Pos}
	var err error
	switch d.Args[0] {
	case "cookie":
		t.Kind = StickyCookieKind
		err = t.Cookie.parse(d)
	case "route":
		t.Kind = StickyRouteKind
		for i, a := range d.Args[1:] {
			if !strings.HasPrefix(a, "$") {
				return d.Pos.Errorf(`invalid variable name "%s"`, a)
			}
			t.Lookup = append(t.Lookup, d.text(1+i))
		}
	case "learn":
		t.Kind = StickyLearnKind
		err = t.parseLearn(s, d)
	default:
		return d.Pos.Errorf(`unknown parameter "%s"`, d.Args[0])
	}
	s.upstream.Sticky = t
	return err
}

// parse parses the arguments of sticky cookie.
func (c *StickyCookie) parse(d *Directive) error {
	if c.Name = d.Args[1]; c.Name == "" {
		return directiveError(d, "empty cookie name")
	}
	seen := map[string]bool{}
	for _, word := range d.Args[2:] {
		name, value, hasValue := strings.Cut(word, "=")
		if known := c.acceptsParam(name, hasValue); !known {
			return d.Pos.Errorf(`unknown parameter "%s"`, word)
		}
		if seen[name] {
			return directiveError(d, `parameter "`+name+`" is duplicate`)
		}
		seen[name] = true
		if errMsg := c.setParam(d, name, value); errMsg != "" {
			return directiveError(d, errMsg)
		}
	}
	return nil
}

func (*StickyCookie) acceptsParam(name string, hasValue bool) bool {
	switch name {
	case "domain", "path", "expires", "samesite":
		return hasValue
	case "httponly", "secure":
		return !hasValue
	}
	return false
}

// setParam sets one parameter and returns an error message, or "" on success.
func (c *StickyCookie) setParam(d *Directive, name, value string) string {
	text := Text{Value: value, Pos: d.Pos}
	switch name {
	case "domain":
		c.Domain = text
	case "path":
		c.Path = value
	case "expires":
		return c.setExpires(value)
	case "samesite":
		if !hasVars(value) && !isSameSite(value) {
			return `invalid "samesite" parameter value`
		}
		c.SameSite = text
	case "httponly":
		c.HTTPOnly = true
	case "secure":
		c.Secure = true
	}
	if value == "" && (name == "domain" || name == "path") {
		return `no value for "` + name + `"`
	}
	return ""
}

func (c *StickyCookie) setExpires(value string) string {
	c.Lasts = true
	if value == "max" {
		c.Forever = true
		return ""
	}
	var ok bool
	if c.Expires, ok = parseTime(value, true); !ok {
		return `invalid "expires" parameter value`
	}
	return ""
}

func isSameSite(value string) bool {
	switch ascii.ToLower(value) {
	case "strict", "lax", "none":
		return true
	}
	return false
}

// parseLearn parses the arguments of sticky learn.
func (t *Sticky) parseLearn(s *scope, d *Directive) error {
	l := &t.Learn
	for _, word := range d.Args[1:] {
		name, value, _ := strings.Cut(word, "=")
		var errMsg string
		switch {
		case name == "zone":
			errMsg = l.setZone(value)
		case name == "timeout":
			errMsg = l.setTimeout(value)
		case (name == "create" || name == "lookup") && !strings.HasPrefix(value, "$"):
			errMsg = `missing variable in the "` + name + `" parameter`
		case name == "create":
			l.Create = append(l.Create, Text{Value: value, Pos: d.Pos})
		case name == "lookup":
			t.Lookup = append(t.Lookup, Text{Value: value, Pos: d.Pos})
		case word == "header":
			l.AfterHeader = true
		case word == "sync":
			l.Sync = true
		default:
			return d.Pos.Errorf(`unknown parameter "%s"`, word)
		}
		if errMsg != "" {
			return directiveError(d, errMsg)
		}
	}
	switch {
	case t.Lookup == nil:
		return directiveError(d, `"lookup" parameter is not specified`)
	case l.Create == nil:
		return directiveError(d, `"create" parameter is not specified`)
	case l.Zone == "":
		return directiveError(d, `"zone" parameter is not specified`)
	case l.Timeout == 0:
		l.Timeout = 10 * time.Minute
	}
	if u := findDeclared[Upstream](s.builder, s.http, "sticky zone", l.Zone); u != nil {
		return d.Pos.Errorf(`sticky zone "%s" is already used in upstream "%s"`, l.Zone, u.Name)
	}
	return nil
}

func (l *StickyLearn) setZone(value string) string {
	name, size, hasSize := strings.Cut(value, ":")
	n, ok := parseSize(size)
	switch {
	case l.Zone != "":
		return "duplicate zone"
	case !hasSize:
		return "zone size is not specified"
	case name == "":
		return "zone name is not specified"
	case !ok:
		return "invalid zone size"
	case n < 8*pageSize:
		return "zone is too small"
	}
	l.Zone, l.Size = name, n
	return ""
}

func (l *StickyLearn) setTimeout(value string) string {
	if l.Timeout != 0 {
		return "duplicate timeout"
	}
	var ok bool
	if l.Timeout, ok = parseTime(value, false); !ok || l.Timeout == 0 {
		return "invalid timeout"
	}
	return ""
}

// setStickyKey parses the path of a sticky key file.
func setStickyKey(s *scope, d *Directive) error {
	if d.Args[0] == "" {
		return directiveError(d, "invalid value")
	}
	s.http.StickyKeys = append(s.http.StickyKeys, StickyKey{Pos: d.Pos, File: s.confPath(d.Args[0])})
	return nil
}

// setStickyAccept parses sticky_accept, which controls whether nginx's server IDs are accepted in addition to weir's.
func setStickyAccept(s *scope, d *Directive) error {
	mode, ok := lookupKeywordExact([]keyword[FlagMode]{{"nginx", FlagOn}, {"off", FlagOff}}, d.Args[0])
	if !ok {
		return directiveError(d, "invalid value")
	}
	if s.upstream != nil {
		s.upstream.StickyAcceptNginx = mode
	} else {
		s.http.StickyAcceptNginx = mode
	}
	return nil
}
