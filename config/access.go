package config

import (
	"net"
	"net/netip"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// AccessRule is one allow or deny.
type AccessRule struct {
	Pos    Pos
	Allow  bool
	All    bool
	Unix   bool         // the rule matches clients of unix sockets
	Prefix netip.Prefix // network to match; used if neither All nor Unix is set

	// Condition, if set, replaces Prefix. The rule matches if its value is neither empty nor "0".
	Condition Text
}

// LimitExcept is a limit_except block: its body applies to every other method.
type LimitExcept struct {
	Pos     Pos
	Methods []string // upper case; GET implies HEAD
	Body    *Location
}

func accessDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "allow", allowedContexts: inHTTPServerLocation | InLimitExcept, allowedArgs: args1, repeatable: true, compiledOnce: true, apply: addAccessRule},
		{name: "deny", allowedContexts: inHTTPServerLocation | InLimitExcept, allowedArgs: args1, repeatable: true, compiledOnce: true, apply: addAccessRule},
		{
			name:            "satisfy",
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args1,
			apply: enumSetter(func(s *blockScope) *bool { return &s.settings.SatisfyAny },
				keywordValue[bool]{"all", false}, keywordValue[bool]{"any", true}),
		},
		{name: "limit_except", allowedContexts: InLocation, allowedArgs: args1OrMore | argsBlock, apply: setLimitExcept},
	}
}

// addAccessRule handles both allow and deny, which share one list.
func addAccessRule(s *blockScope, d *Directive) error {
	r := AccessRule{Pos: d.Pos, Allow: d.Name == "allow"}
	ok := true
	switch a := d.Args[0]; {
	case strings.HasPrefix(a, "$"):
		r.Condition = d.argText(0)
	case a == "all":
		r.All = true
	case a == "unix:":
		r.Unix = true
	default:
		r.Prefix, ok = s.parseNetwork(d, a)
		if !ok {
			return invalidParam(d, a)
		}
	}
	appendOverridingInherited(s, "access", &s.settings.AccessRules, r)
	return nil
}

// setLimitExcept builds the block that applies to all methods except the listed ones.
func setLimitExcept(s *blockScope, d *Directive) error {
	l := &LimitExcept{Pos: d.Pos}
	for _, m := range d.Args {
		if indexFold(limitExceptMethods(), m) < 0 {
			return d.Pos.Errorf(`invalid method "%s"`, m)
		}
		l.Methods = append(l.Methods, ascii.ToUpper(m))
		if ascii.EqualFold(m, "GET") {
			l.Methods = append(l.Methods, "HEAD")
		}
	}
	s.location.LimitExcept = l
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		l.Body = &Location{Pos: d.Pos, Kind: MatchLimitExcept}
		l.Body.copyContentHandler(s.location)
		return buildLocation(s, d, l.Body, InLimitExcept)
	})
	return nil
}

func limitExceptMethods() []string {
	return []string{"GET", "HEAD", "POST", "PUT", "DELETE", "MKCOL", "COPY", "MOVE", "OPTIONS",
		"PROPFIND", "PROPPATCH", "LOCK", "UNLOCK", "PATCH"}
}

// parseCIDR parses an address or a network. It clears any bits beyond the mask; hostBitsSet reports whether there were
// any.
func parseCIDR(s string) (p netip.Prefix, hostBitsSet, ok bool) {
	if !strings.Contains(s, "/") {
		a, err := netip.ParseAddr(s)
		if err != nil || a.Zone() != "" {
			return p, false, false
		}
		return netip.PrefixFrom(a, a.BitLen()), false, true
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		p, ok = parseNetmask(s)
		if !ok {
			return p, false, false
		}
	}
	return p.Masked(), p.Masked() != p, true
}

// parseNetmask parses the legacy form "10.0.0.0/255.0.0.0".
func parseNetmask(s string) (netip.Prefix, bool) {
	addr, mask, _ := strings.Cut(s, "/")
	a, err1 := netip.ParseAddr(addr)
	m, err2 := netip.ParseAddr(mask)
	ones, bits := net.IPMask(m.AsSlice()).Size() // Size returns 0, 0 for a non-contiguous mask
	if err1 != nil || err2 != nil || !a.Is4() || bits != 32 {
		return netip.Prefix{}, false
	}
	return netip.PrefixFrom(a, ones), true
}

// parseNetwork is like parseCIDR, but warns if host bits are set.
func (s *blockScope) parseNetwork(d *Directive, text string) (netip.Prefix, bool) {
	p, hostBitsSet, ok := parseCIDR(text)
	if hostBitsSet {
		s.warn(d.Pos, "low address bits of "+text+" are meaningless", "")
	}
	return p, ok
}
