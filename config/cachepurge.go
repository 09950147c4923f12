package config

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// NGINX Plus and the third-party module ngx_cache_purge both define proxy_cache_purge and its equivalents:
//
//	proxy_cache_purge $condition ...;                                     NGINX Plus
//	proxy_cache_purge on | off | METHOD [[purge_all] from ADDRESS ...];   the module, beside proxy_pass
//	proxy_cache_purge ZONE KEY;                                           the module, in a location of its own

// PurgeMethod makes the requests with one method purge their own cache key.
type PurgeMethod struct {
	Name      string
	From      []netip.Prefix // the clients that may purge; empty means all
	WholeZone bool           // purge_all
}

// PurgeLocation is a content handler that purges a key from a zone.
type PurgeLocation struct {
	Kind      UpstreamKind
	Zone, Key Text
}

// setCachePurge parses any form of proxy_cache_purge. The form in a block replaces any inherited one.
func (k UpstreamKind) setCachePurge(s *blockScope, d *Directive) error {
	isLocationForm := len(d.Args) == 2 && (isWord(d.Args[0]) || (s.location != nil && !k.configuresContent(s.blockDirective)))
	isMethodForm := isWord(d.Args[0]) || slices.Contains(d.Args, "from")
	isConditions := !isLocationForm && !isMethodForm

	c := &k.settingsIn(s).Cache
	switch {
	case s.markDirectiveSeen("form of " + d.Name):
		c.Purge = nil
		c.PurgeMethod = nil
	case !isConditions || len(c.Purge) == 0: // only conditions can be repeated
		return directiveError(d, "is duplicate")
	}
	switch {
	case isLocationForm:
		return k.setPurgeLocation(s, d)
	case isMethodForm:
		return setPurgeMethod(s, d, c)
	}
	for i := range d.Args {
		c.Purge = append(c.Purge, d.argText(i))
	}
	return nil
}

// isWord reports whether arg has no variable and is neither a number nor empty. As a condition it would always be
// true, so it is taken for a method or a zone.
func isWord(arg string) bool { return !hasVars(arg) && strings.Trim(arg, "0123456789") != "" }

// configuresContent reports whether a block, or one inside it, says how to respond. Two arguments that start with a
// variable are conditions there, and otherwise a zone and a key.
func (k UpstreamKind) configuresContent(block *Directive) bool {
	return slices.ContainsFunc(block.Block, func(d *Directive) bool {
		switch d.Name {
		case k.DirectiveName("cache"), "root", "alias", "try_files":
			return true
		}
		return strings.HasSuffix(d.Name, "_pass") || k.configuresContent(d)
	})
}

func (k UpstreamKind) setPurgeLocation(s *blockScope, d *Directive) error {
	if s.location == nil {
		return directiveError(d, "(separate location syntax) is not allowed here")
	}
	for _, other := range s.blockDirective.Block {
		if other.Name == k.DirectiveName("pass") {
			return directiveError(d, `is incompatible with "`+other.Name+`"`)
		}
	}
	s.location.copyContentHandler(&Location{CachePurge: &PurgeLocation{Kind: k, Zone: d.argText(0), Key: d.argText(1)}})
	return nil
}

func setPurgeMethod(s *blockScope, d *Directive, c *CacheSettings) error {
	m := &PurgeMethod{Name: d.Args[0]}
	switch {
	case m.Name == "off":
		return nil
	case m.Name == "on":
		m.Name = "PURGE"
		if len(d.Args) == 1 { // the form that an earlier release read as a condition
			s.warn(d.Pos, `with "`+d.Name+` on", only PURGE requests purge, and any client can send them`,
				`to make every request purge, write "1"; to keep this behavior without the warning, write "PURGE"`)
		}
	case hasVars(m.Name):
		return d.Pos.Errorf(`invalid method "%s"`, m.Name)
	case m.Name != ascii.ToUpper(m.Name):
		s.warn(d.Pos, `"`+m.Name+`" is taken for a request method, but methods are upper case`, `to make every request purge, write "1"`)
	}
	c.PurgeMethod = m
	rest := d.Args[1:]
	if len(rest) == 0 {
		return nil
	}
	m.WholeZone = rest[0] == "purge_all"
	if m.WholeZone {
		rest = rest[1:]
	}
	switch {
	case len(rest) < 2:
		return argCountError(d)
	case rest[0] != "from":
		return d.Pos.Errorf(`invalid parameter "%s", expected "from" keyword`, rest[0])
	case rest[1] == "all":
		return nil
	}
	for _, arg := range rest[1:] {
		network, ok := s.parseNetwork(d, arg)
		if !ok {
			return invalidParam(d, arg)
		}
		m.From = append(m.From, network)
	}
	return nil
}

// hasPurgeLocation reports whether any location purges a cache of protocol k.
func (k UpstreamKind) hasPurgeLocation(b *builder) bool {
	return slices.ContainsFunc(b.allLocations(), func(l *Location) bool { return l.CachePurge != nil && l.CachePurge.Kind == k })
}
