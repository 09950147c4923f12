package access

import (
	"net/http"
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// Decision is the result of matching a client address against Rules.
type Decision uint8

// Decision values.
const (
	Undecided Decision = iota // no rule matches
	Allowed
	Denied
)

// Rules is a location's compiled list of `allow` and `deny` directives. The first matching rule wins. The zero value
// matches no client.
type Rules struct {
	v4, v6 []rule // separate, so that a lookup scans only one address family
	unix   Decision
}

type rule struct {
	prefix   netip.Prefix
	decision Decision
}

// Compile compiles allow and deny directives, preserving their order.
func Compile(rules []config.AccessRule) *Rules {
	c := &Rules{}
	for _, r := range rules {
		decision := Denied
		if r.Allow {
			decision = Allowed
		}
		if (r.All || r.Unix) && c.unix == Undecided {
			c.unix = decision
		}
		switch {
		case r.All:
			c.v4 = append(c.v4, rule{netip.PrefixFrom(netip.IPv4Unspecified(), 0), decision})
			c.v6 = append(c.v6, rule{netip.PrefixFrom(netip.IPv6Unspecified(), 0), decision})
		case r.Unix:
		case r.Prefix.Addr().Is4():
			c.v4 = append(c.v4, rule{r.Prefix.Masked(), decision})
		default:
			c.v6 = append(c.v6, rule{r.Prefix.Masked(), decision})
		}
	}
	return c
}

// Decide returns the decision for a client address. An invalid address stands for a unix socket client. IPv4-mapped
// addresses (::ffff:a.b.c.d) count as IPv4.
func (c *Rules) Decide(client netip.Addr) Decision {
	if !client.IsValid() {
		return c.unix
	}
	client = client.Unmap()
	rules := c.v6
	if client.Is4() {
		rules = c.v4
	}
	for i := range rules {
		if rules[i].prefix.Contains(client) {
			return rules[i].decision
		}
	}
	return Undecided
}

// Check implements Checker, using the client address after realip.
func (c *Rules) Check(r *request.Request) int {
	switch c.Decide(r.Client) {
	case Allowed:
		return http.StatusOK
	case Denied:
		return http.StatusForbidden
	}
	return 0
}
