package ingress

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// upstream is where a location passes requests.
type upstream struct {
	address     string // the name of an upstream block, or HOST:PORT
	isExternal  bool   // address is looked up in DNS for each request
	definitions []definition
}

// upstreamVariable holds the address of the upstream if that is external, or depends on the request.
const upstreamVariable = "$k8s_upstream"

// pass returns the directives that pass requests to u.
func (u upstream) pass(p protocol) directives {
	if !u.isExternal {
		return one(p.pos, p.prefix+"_pass", p.scheme+u.address)
	}
	return append(one(p.pos, "set", upstreamVariable, u.address), passToVariable(p, true)...)
}

func passToVariable(p protocol, mayBeExternal bool) (list directives) {
	if mayBeExternal {
		list.add(p.pos, p.prefix+"_allow_upstream", allowedDestinationVariable)
	}
	list.add(p.pos, p.prefix+"_pass", p.scheme+upstreamVariable)
	return list
}

// upstreamName returns a name that no other backend has, because the names of objects have no underscores.
func (b *backend) upstreamName() string {
	return b.service.Namespace + "_" + b.service.Name + "_" + b.port.String()
}

// serverLine returns the server directive for the endpoints of b, if it can have any. As in ingress-nginx, failures do not take a pod
// out of use; its readiness does.
func (b *backend) serverLine(at config.Pos, usesClusterIP bool, params ...string) directives {
	args := []string{b.service.Name, "discovery=" + ProviderName, "namespace=" + b.service.Namespace}
	switch {
	case b.problem != "" || b.externalAddress != "":
		return nil
	case usesClusterIP && b.clusterAddress != "":
		args = []string{b.clusterAddress}
	case b.portName != "":
		args = append(args, "port="+b.portName)
	}
	return one(at, "server", slices.Concat(args, []string{"max_fails=0"}, params)...)
}

// newUpstream returns an upstream block. method must precede the other directives.
func (s *settings) newUpstream(name string, at config.Pos, method, content directives, unavailableStatus string) upstream {
	block := slices.Concat(s.upstreamZone(at, name, method), method, content)
	block.add(at, "unavailable_status", unavailableStatus)
	block.append(s.upstreamKeepalive()...)
	d := definition{name: name}
	d.content.addBlock(at, block, "upstream", name)
	return upstream{address: name, definitions: []definition{d}}
}

// plainUpstream returns the upstream that all routes to a backend share, unless their annotations change it.
func (s *settings) plainUpstream(b *backend) upstream {
	if b.externalAddress != "" {
		return upstream{address: b.externalAddress, isExternal: true}
	}
	at := config.Pos{File: "Service " + b.service.String()}
	return s.newUpstream(b.upstreamName(), at, balancingMethod(s.values["load-balance"]), b.serverLine(at, s.values["service-upstream"].isTrue()), "503")
}

func balancingMethod(v value) directives {
	if v.text == "ewma" {
		return one(v.pos, "least_time", "last_byte")
	}
	return nil
}

// upstreamOf returns the upstream of a route. primary is the route itself, unless it is a canary.
func upstreamOf(r, primary *route, isSecure bool) upstream {
	in := r.owner
	own := in.values.first("upstream-hash-by", "load-balance", "service-upstream", "weir/health-check")
	sticky := stickyCookieOf(r, primary, isSecure)
	isPlain := !own.isSet() && sticky == nil && r == primary && !in.hasNoEndpointsPage
	if isPlain || r.backend.externalAddress != "" {
		return in.settings.plainUpstream(r.backend)
	}
	name := r.backend.upstreamName() + "_" + in.ref.Name
	at := cmp.Or(own.pos, in.pos)
	content := r.backend.serverLine(in.pos, in.get("service-upstream").isTrue())
	method := balancingMethod(in.get("load-balance"))
	var variant []string
	if key := in.values["upstream-hash-by"]; key.isSet() && sticky == nil {
		method = one(key.pos, "hash", key.text, "consistent")
	} else if r != primary { // until the canary has endpoints, and when it has lost them
		content.append(primary.backend.serverLine(primary.owner.pos, primary.owner.get("service-upstream").isTrue(), "backup")...)
		variant = append(variant, primary.backend.upstreamName(), primary.owner.pos.File)
	}
	var definitions []definition
	if sticky != nil {
		at = sticky.pos
		content.add(at, "sticky", sticky.args()...)
		variant = append(variant, sticky.path, strings.Join(sticky.flags, " "))
		definitions = sticky.definitions
	}
	if len(variant) > 0 {
		name += "_" + shortHash(variant...)[:8]
	}
	content.append(in.healthCheck(r)...)
	status := "503"
	if primary.owner.hasNoEndpointsPage {
		status = noEndpointsStatus
	}
	u := in.settings.newUpstream(name, at, method, content, status)
	u.definitions = append(u.definitions, definitions...)
	return u
}

func (in *ingress) healthCheck(r *route) directives {
	v := in.values["weir/health-check"]
	if !v.isSet() || in.protocol.prefix != "proxy" {
		return nil
	}
	args := []string{"uri=" + v.text, "interval=2s", "fails=2", "host=" + r.backend.service.Name}
	if in.protocol.scheme == "https://" {
		args = append(args, "ssl")
	}
	return one(v.pos, "health_check", args...)
}
