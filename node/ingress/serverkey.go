package ingress

import (
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// This file has the keys that servers cannot inherit from the http block.

// withContent returns a copy of a block with other directives.
func withContent(block *config.Directive, content directives) *config.Directive {
	c := *block
	c.Block = content
	return &c
}

// applyServerKeys replaces the servers that keys change. The first one is the default server.
func (m *merger) applyServerKeys(servers directives) {
	for i, server := range servers {
		if len(m.blockChecks) > 0 {
			servers[i] = withContent(server, slices.Concat(m.blockChecks, server.Block))
		}
	}
	servers[0] = withContent(servers[0], m.defaultServerContent(slices.Clone(servers[0].Block)))
	m.bindAddresses(servers)
}

func (m *merger) defaultServerContent(list directives) directives {
	hasRoot := slices.ContainsFunc(m.hosts[0].routes, func(r *route) bool { return r.path == "/" })
	isRoot := func(d *config.Directive) bool {
		return d.Name == "location" && d.Pos.Line == 0 && slices.Equal(d.Args, []string{"/"})
	}
	if i := slices.IndexFunc(list, isRoot); i >= 0 && !hasRoot && !m.values["enable-access-log-for-default-backend"].isTrue() {
		list[i] = withContent(list[i], slices.Concat(list[i].Block, one(defaultsPos, "access_log", "off")))
	}
	if v := m.values["block-cidrs"]; v.isSet() && slices.ContainsFunc(list, isProbeLocation) { // a load balancer may be in such a network
		var exemption directives
		exemption.addIf(v.pos, one(v.pos, "set", blockedAddressVariable, "0"), "$request_uri", "=", readinessPath)
		list = append(exemption, list...)
	}
	if v := m.values["ssl-reject-handshake"]; v.isTrue() {
		list.add(v.pos, "ssl_reject_handshake", "on")
	}
	status := locationKey{modifier: "=", pattern: "/nginx_status"}
	if v := m.values.first("nginx-status-ipv4-whitelist", "nginx-status-ipv6-whitelist"); v.isSet() && !locationsIn(list)[status] {
		content := one(v.pos, "stub_status")
		content.add(v.pos, "access_log", "off")
		content.add(v.pos, "satisfy", "all")
		for _, network := range append(m.values["nginx-status-ipv4-whitelist"].words(), m.values["nginx-status-ipv6-whitelist"].words()...) {
			content.add(v.pos, "allow", network)
		}
		content.add(v.pos, "deny", "all")
		list.addBlock(v.pos, content, "location", status.args()...)
	}
	return withOpenProbes(list)
}

func isProbeLocation(d *config.Directive) bool {
	isProbe := func(inner *config.Directive) bool { return inner.Name == "ready" || inner.Name == "live" }
	return d.Name == "location" && d.Pos == defaultsPos && slices.ContainsFunc(d.Block, isProbe)
}

// withOpenProbes exempts the probes from a "deny" in a snippet, which would take all replicas out of service.
func withOpenProbes(list directives) directives {
	list = slices.Clone(list)
	for i, d := range list {
		switch {
		case isProbeLocation(d):
			list[i] = withContent(d, slices.Concat(d.Block, one(defaultsPos, "allow", "all")))
		case d.Name == "server":
			list[i] = withContent(d, withOpenProbes(d.Block))
		}
	}
	return list
}

// listenAddress is an IP address as the listen directive takes it.
func listenAddress(text string) (string, error) {
	addr, err := netip.ParseAddr(text)
	switch {
	case err != nil || addr.Zone() != "":
		return "", errors.New("it must be an IP address")
	case addr.Unmap().Is4():
		return addr.Unmap().String(), nil
	}
	return "[" + addr.String() + "]", nil
}

// bindAddresses replaces the servers that must not listen on all addresses.
func (s *settings) bindAddresses(servers directives) {
	if !s.values["bind-address"].isSet() && !s.values["disable-ipv6"].isTrue() {
		return
	}
	for i, server := range servers {
		var content directives
		for _, d := range server.Block {
			content.append(s.boundListens(d)...)
		}
		servers[i] = withContent(server, content)
	}
}

// boundListens returns what replaces d, if that listens on all addresses of a family, and otherwise d.
func (s *settings) boundListens(d *config.Directive) (list directives) {
	if d.Name != "listen" || len(d.Args) == 0 || d.Pos.Line > 0 {
		return directives{d}
	}
	port, isIPv6 := strings.CutPrefix(d.Args[0], "[::]:")
	if _, err := strconv.Atoi(port); err != nil {
		return directives{d}
	}
	if isIPv6 && s.values["disable-ipv6"].isTrue() {
		return nil
	}
	v := s.values["bind-address"]
	at := d.Pos
	if at == defaultsPos {
		at = v.pos
	}
	for _, address := range v.words() {
		if strings.HasPrefix(address, "[") == isIPv6 {
			list.add(at, "listen", append([]string{address + ":" + port}, d.Args[1:]...)...)
		}
	}
	if list == nil {
		return directives{d}
	}
	return list
}
