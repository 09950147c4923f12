package config

import (
	"net/netip"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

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
	if err1 != nil || err2 != nil || !a.Is4() || !m.Is4() {
		return netip.Prefix{}, false
	}
	for bits := 0; bits <= 32; bits++ {
		if p, err := m.Prefix(bits); err == nil && p.Addr() == m {
			full, _ := netip.AddrFrom4([4]byte{255, 255, 255, 255}).Prefix(bits)
			if full.Addr() == m {
				return netip.PrefixFrom(a, bits), true
			}
		}
	}
	return netip.Prefix{}, false
}

// parseNetwork is like parseCIDR, but warns if host bits are set.
func (s *scope) parseNetwork(d *Directive, text string) (netip.Prefix, bool) {
	p, hostBitsSet, ok := parseCIDR(text)
	if hostBitsSet {
		s.warn(d.Pos, "low address bits of "+text+" are meaningless", "")
	}
	return p, ok
}

// setAccess handles both allow and deny, which share one list.
func setAccess(s *scope, d *Directive) error {
	r := AccessRule{Pos: d.Pos, Allow: d.Name == "allow"}
	ok := true
	switch a := d.Args[0]; a {
	case "all":
		r.All = true
	case "unix:":
		r.Unix = true
	default:
		if r.Prefix, ok = s.parseNetwork(d, a); !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
	}
	appendList(s, "access", &s.settings.AccessRules, r)
	return nil
}

func setRealIPFrom(s *scope, d *Directive) error {
	src := RealIPSource{Pos: d.Pos}
	a := d.Args[0]
	if a == "unix:" {
		src.Unix = true
	} else if p, ok := s.parseNetwork(d, a); ok {
		src.Prefix = p
	} else {
		hp, errMsg := parseHostPort(a, 0, false)
		if errMsg != "" || hp.portSet || hp.unix != "" || strings.HasPrefix(hp.host, "[") {
			return d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
		src.Host = hp.host
	}
	appendList(s, d.Name, &s.settings.RealIP.From, src)
	return nil
}

// setLimitExcept builds the block that applies to all methods except the listed ones.
func setLimitExcept(s *scope, d *Directive) error {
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
	s.deferred = append(s.deferred, func() error {
		l.Body = &Location{Pos: d.Pos, Kind: MatchLimitExcept}
		l.Body.copyHandler(s.location)
		return buildLocation(s, d, l.Body, InLimitExcept)
	})
	return nil
}

func limitExceptMethods() []string {
	return []string{"GET", "HEAD", "POST", "PUT", "DELETE", "MKCOL", "COPY", "MOVE", "OPTIONS",
		"PROPFIND", "PROPPATCH", "LOCK", "UNLOCK", "PATCH"}
}
