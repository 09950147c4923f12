package ingress

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// isCanary reports whether the Ingress attaches to the routes of others.
func (in *ingress) isCanary() bool { return in.values["canary"].isTrue() }

// appliesToCanary reports whether a canary uses its own value of an annotation.
func appliesToCanary(name string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.ContainsFunc([]string{"canary", "affinity", "session-cookie-", "load-balance", "upstream-hash-by", "service-upstream"}, hasPrefix)
}

// keepsSide reports whether a client stays with the canary or with the primary route once it has used one.
func keepsSide(canary, primary *route) bool {
	return primary.owner.values["affinity"].isSet() && canary.owner.get("affinity-canary-behavior").text == "sticky"
}

// canarySelection builds the directives that set upstreamVariable. Later ones override earlier ones.
type canarySelection struct {
	list                directives
	toPrimary, toCanary directives
}

// selectCanary returns the directives that choose between the upstreams of a route and its canary.
func selectCanary(primary, canary *route, stable, candidate upstream, isSecure bool) (directives, []definition) {
	in := canary.owner
	choose := func(at config.Pos, u upstream, logName string) directives {
		return append(one(at, "set", upstreamVariable, u.address), one(at, "set", "$proxy_alternative_upstream_name", logName)...)
	}
	s := canarySelection{toPrimary: choose(primary.owner.pos, stable, ""), toCanary: choose(in.pos, candidate, canary.backend.logName())}
	s.list.append(s.toPrimary...)
	definitions := s.addWeight(in)
	if v := in.values["canary-by-cookie"]; v.isSet() {
		s.addAlwaysOrNever(v.pos, "$cookie_"+v.text)
	}
	header := in.values["canary-by-header"]
	variable := "$http_" + variableSuffix(header.text)
	switch exact, pattern := in.values["canary-by-header-value"], in.values["canary-by-header-pattern"]; {
	case !header.isSet():
	case exact.isSet():
		s.list.addIf(exact.pos, s.toCanary, variable, "=", exact.text)
	case pattern.isSet():
		s.list.addIf(pattern.pos, s.toCanary, variable, "~", pattern.text)
	default:
		s.addAlwaysOrNever(header.pos, variable)
	}
	if keepsSide(canary, primary) {
		definitions = append(definitions, s.addSideCookie(stickyCookieOf(primary, primary, isSecure), in))
	}
	return s.list, definitions
}

func (s *canarySelection) addAlwaysOrNever(at config.Pos, variable string) {
	s.list.addIf(at, s.toCanary, variable, "=", "always")
	s.list.addIf(at, s.toPrimary, variable, "=", "never")
}

// addWeight sends a random share of the requests to the canary. All canaries with that share use one variable.
func (s *canarySelection) addWeight(in *ingress) []definition {
	const whole = 10_000 // hundredths of a percent, the precision of split_clients
	weight := in.values["canary-weight"]
	total := in.get("canary-weight-total").number()
	share := max(weight.number()*whole/total, 1)
	switch {
	case weight.number() == 0:
		return nil
	case share >= whole:
		s.list.append(s.toCanary...)
		return nil
	}
	d := definition{name: fmt.Sprintf("$k8s_share_%d", share)}
	shares := one(defaultsPos, fmt.Sprintf("%d.%02d%%", share/100, share%100), "1")
	shares.add(defaultsPos, "*", "")
	d.content.addBlock(defaultsPos, shares, "split_clients", "$request_id", d.name)
	s.list.addIf(weight.pos, s.toCanary, d.name)
	return []definition{d}
}

// addSideCookie keeps a client on its side with a cookie like the sticky one. Its values name the canary Ingress, so that they mean
// nothing to a later one.
func (s *canarySelection) addSideCookie(sticky *stickyCookie, canary *ingress) definition {
	name := sticky.name + "_SIDE"
	id := shortHash(canary.id, canary.object.Metadata.UID)[:8]
	s.list.addIf(sticky.pos, s.toCanary, "$cookie_"+name, "=", id+"-canary")
	s.list.addIf(sticky.pos, s.toPrimary, "$cookie_"+name, "=", id+"-primary")
	d := definition{name: "$k8s_side"}
	d.content.addMap(defaultsPos, "$proxy_alternative_upstream_name", d.name, "", "primary", "default", "canary")
	s.list.add(sticky.pos, "more_set_headers", "-a", "Set-Cookie: "+name+"="+id+"-${k8s_side}"+sticky.attributes())
	return d
}
