package ingress

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
)

// streamBuilder builds the stream block: TLS passthrough, and the ports of the TCP and UDP ConfigMaps.
type streamBuilder struct {
	*merger
	upstreams definitions
	servers   directives
	reports   []*Report
}

// idleTimeout closes a TCP or UDP session without traffic.
const idleTimeout = "600s"

func (b *streamBuilder) content() directives {
	if len(b.servers) == 0 {
		return nil
	}
	list := one(defaultsPos, "proxy_timeout", idleTimeout)
	list.add(defaultsPos, "proxy_next_upstream_tries", "3")
	list.append(b.trustedProxies()...)
	if len(b.NameServers) > 0 {
		list.add(defaultsPos, "resolver", append(slices.Clone(b.NameServers), "valid=30s")...)
	}
	return slices.Concat(list, b.upstreams.content, b.servers)
}

// pass returns the directive that passes sessions to a backend.
func (b *streamBuilder) pass(at config.Pos, target *backend, protocol string, usesClusterIP bool) directives {
	name := target.upstreamName() + "_" + strings.ToLower(protocol)
	if usesClusterIP {
		name += "_cluster"
	}
	content := append(one(at, "zone", "stream_"+name, "64k"), target.serverLine(at, usesClusterIP)...)
	if target.externalAddress != "" && len(b.NameServers) > 0 {
		content.add(at, "server", target.externalAddress, "resolve")
	}
	d := definition{name: name}
	d.content.addBlock(at, content, "upstream", name)
	b.upstreams.add(d)
	return one(at, "proxy_pass", name)
}

// addPassthrough puts a server in front of the HTTPS port that selects by SNI, and hands all other connections to the http block.
// It exists even without such hosts, so that the first one does not move the port.
func (b *streamBuilder) addPassthrough() {
	if !b.SSLPassthrough {
		return
	}
	var params []string
	if b.values["use-proxy-protocol"].isTrue() {
		params = []string{"proxy_protocol"}
	}
	content := listenDirectives(b.HTTPSPort, append([]string{"default_server"}, params...)...)
	content.add(defaultsPos, "ssl_preread", "on")
	content.add(defaultsPos, "pass", b.internalHTTPSAddress())
	b.servers.addBlock(defaultsPos, content, "server")
	for _, h := range b.hosts {
		in, v := h.first("ssl-passthrough")
		i := slices.IndexFunc(h.routes, func(r *route) bool { return r.owner == in && r.path == "/" && !r.isClosed })
		if in == nil || in.isClosed {
			continue
		}
		if i < 0 || h.name == "" || h.routes[i].backend.externalAddress != "" {
			b.report(in, v.name, Warning, `it needs a rule with a host and the path "/"`)
			continue
		}
		content := listenDirectives(b.HTTPSPort, params...)
		content.add(in.pos, "server_name", serverName(h.name))
		content.append(in.sourceRanges()...)
		content.append(b.pass(v.pos, h.routes[i].backend, "TCP", in.get("service-upstream").isTrue())...)
		b.servers.addBlock(v.pos, content, "server")
	}
}

// addPorts adds the ports of a ConfigMap. protocol is TCP or UDP. refused holds the reasons why origins have failed to load.
func (b *streamBuilder) addPorts(ref kube.Ref, protocol string, refused map[string]string) {
	if ref.Name == "" {
		return
	}
	source, _ := find(b.lookup, kube.ConfigMaps, ref)
	if source == nil {
		return
	}
	var list findings
	for _, port := range slices.Sorted(maps.Keys(source.Data)) {
		at := config.Pos{File: "ConfigMap " + ref.String() + ", key " + port}
		content, err := b.portContent(at, port, strings.Split(strings.TrimSpace(source.Data[port]), ":"), protocol, &list)
		switch {
		case err != nil:
			list.add(port, Ignored, "%v", err)
		case refused[at.File] != "":
			list.add(port, Ignored, "%s", refused[at.File])
		default:
			b.servers.addBlock(at, content, "server")
		}
	}
	b.reports = append(b.reports, newReport(kube.ConfigMaps.Name, ref, list))
}

// portContent returns the server for a value such as "shop/db:5432". The first "PROXY" after that expects the PROXY protocol from
// clients, and the second sends it to the backend.
func (b *streamBuilder) portContent(at config.Pos, key string, fields []string, protocol string, list *findings) (directives, error) {
	port, _ := strconv.Atoi(key)
	own := []int{b.HTTPPort, b.HTTPSPort, b.StatusPort, b.DashboardPort, b.InternalHTTPSPort}
	if port < 1 || port > 65535 || strconv.Itoa(port) != key || (protocol == "TCP" && slices.Contains(own, port)) {
		return nil, errors.New("the key must be a port that the controller does not use")
	}
	fields = append(fields, "", "", "")
	service, err := kube.ParseRef(fields[0])
	if err != nil || !kube.IsName(fields[1]) {
		return nil, errors.New("the value must be NAMESPACE/SERVICE:PORT")
	}
	servicePort := kube.PortRef{Name: fields[1]}
	if n, err := strconv.Atoi(fields[1]); err == nil {
		servicePort = kube.PortRef{Number: n}
	}
	target := resolvePort(b.lookup, service, servicePort, protocol)
	list.add(key, Supported, "")
	if target.problem != "" {
		list.add(key, Warning, "%s", target.problem)
	}
	var content directives
	switch {
	case protocol == "UDP":
		content = listenDirectives(port, "udp")
		content.add(at, "proxy_responses", "1")
	case fields[2] == "PROXY":
		content = listenDirectives(port, "proxy_protocol")
	default:
		content = listenDirectives(port)
	}
	for _, d := range content {
		d.Pos = at // an error in opening the port belongs to this key
	}
	if protocol == "TCP" && fields[3] == "PROXY" {
		content.add(at, "proxy_protocol", "on")
	}
	return append(content, b.pass(at, target, protocol, false)...), nil
}
