package access

import (
	"net/http"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// IPDecision is the result of matching a client address against IPRules.
type IPDecision uint8

// IPDecision values.
const (
	Undecided IPDecision = iota // no rule matches
	Allowed
	Denied
)

// IPRules is a location's compiled list of `allow` and `deny` directives. The first matching rule wins. The zero value
// matches no client.
type IPRules struct {
	v4, v6             []ipRule // separate, so that a lookup scans only one address family
	unixSocketDecision IPDecision
	conditional        []conditionalRule // follow the above
}

// conditionalRule is a rule with a variable, and the rules with addresses that follow it.
type conditionalRule struct {
	condition *variable.Template
	allows    bool
	following *IPRules
}

type ipRule struct {
	prefix   netip.Prefix
	decision IPDecision
}

// NewIPRules is like CompileIPRules, but also compiles the rules that have a variable. Only Check applies them and those after them.
func NewIPRules(rules []config.AccessRule, t *variable.Table) (*IPRules, error) {
	var conditional []conditionalRule
	end := len(rules)
	for i, r := range slices.Backward(rules) {
		if r.Condition.IsZero() {
			continue
		}
		condition, err := variable.CompileConfig(t, r.Condition)
		if err != nil {
			return nil, err
		}
		conditional = append(conditional, conditionalRule{condition: condition, allows: r.Allow, following: CompileIPRules(rules[i+1 : end])})
		end = i
	}
	slices.Reverse(conditional)
	c := CompileIPRules(rules[:end])
	c.conditional = conditional
	return c, nil
}

// CompileIPRules compiles allow and deny directives without variables, preserving their order.
func CompileIPRules(rules []config.AccessRule) *IPRules {
	c := &IPRules{}
	for _, r := range rules {
		decision := Denied
		if r.Allow {
			decision = Allowed
		}
		if (r.All || r.Unix) && c.unixSocketDecision == Undecided {
			c.unixSocketDecision = decision
		}
		switch {
		case r.All:
			c.v4 = append(c.v4, ipRule{netip.PrefixFrom(netip.IPv4Unspecified(), 0), decision})
			c.v6 = append(c.v6, ipRule{netip.PrefixFrom(netip.IPv6Unspecified(), 0), decision})
		case r.Unix:
		case r.Prefix.Addr().Is4():
			c.v4 = append(c.v4, ipRule{r.Prefix.Masked(), decision})
		default:
			c.v6 = append(c.v6, ipRule{r.Prefix.Masked(), decision})
		}
	}
	return c
}

// Decide returns the decision for a client address. An invalid address stands for a unix socket client. IPv4-mapped
// addresses (::ffff:a.b.c.d) count as IPv4.
func (c *IPRules) Decide(client netip.Addr) IPDecision {
	if !client.IsValid() {
		return c.unixSocketDecision
	}
	client = client.Unmap().WithZone("") // no network contains an address with a zone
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
func (c *IPRules) Check(r *request.Request) int {
	decision := c.Decide(r.Client)
	for i := 0; decision == Undecided && i < len(c.conditional); i++ {
		switch rule := &c.conditional[i]; {
		case !variable.IsTrue(rule.condition.Value(r)):
			decision = rule.following.Decide(r.Client)
		case rule.allows:
			decision = Allowed
		default:
			decision = Denied
		}
	}
	switch decision {
	case Allowed:
		return http.StatusOK
	case Denied:
		return http.StatusForbidden
	}
	return 0
}
