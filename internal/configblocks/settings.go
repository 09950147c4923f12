// Package configblocks lists the settings of all blocks of a configuration.
package configblocks

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// BlockSettings holds the inherited settings of one block.
type BlockSettings struct {
	*config.Settings
	config.ProtocolSettings
}

// AllSettings returns the settings of every http, stream, server, location, "if" and "limit_except" block, and of the health checks
// in upstream blocks. Blocks that share their settings may have one element.
func AllSettings(cfg *config.Config) (list []BlockSettings) {
	for _, h := range cfg.HTTPAndStreamBlocks() {
		list = append(list, BlockSettings{&h.Settings, h.ProtocolSettings})
		servers := slices.Clone(h.Servers)
		for _, u := range h.Upstreams {
			servers = append(servers, u.CheckServers...)
		}
		for _, s := range servers {
			list = appendIfChanged(list, BlockSettings{s.Settings, s.ProtocolSettings})
			list = appendSettings(list, s.Locations, s.Rewrite)
		}
	}
	return list
}

// appendIfChanged appends s unless it equals the last element, as the settings of most blocks do.
func appendIfChanged(list []BlockSettings, s BlockSettings) []BlockSettings {
	if list[len(list)-1] == s {
		return list
	}
	return append(list, s)
}

func appendSettings(list []BlockSettings, locations []*config.Location, rewrite []config.RewriteInstruction) []BlockSettings {
	for _, step := range rewrite {
		if i, ok := step.(*config.If); ok {
			locations = append(locations[:len(locations):len(locations)], i.Body)
		}
	}
	for _, l := range locations {
		list = appendSettings(appendIfChanged(list, BlockSettings{l.Settings, l.ProtocolSettings}), l.Locations, l.Rewrite)
		if l.Proxy != nil && l.Proxy.Kind.IsCGI() { // FastCGI and similar protocols keep their settings in l.Proxy, not l.Settings
			list = append(list, BlockSettings{l.Settings, config.ProtocolSettings{ProxySettings: l.Proxy.UpstreamSettings, GRPCSettings: l.GRPCSettings}})
		}
		if l.LimitExcept != nil {
			list = appendSettings(list, []*config.Location{l.LimitExcept.Body}, nil)
		}
	}
	return list
}

// PortsWithBorrowedSource returns the ports of the servers that connect to upstream servers from the client's address, or from the one that
// the client has connected to. The responses go to the node that holds the gateway or that address.
func PortsWithBorrowedSource(cfg *config.Config) map[uint16]bool {
	borrows := func(bind config.ProxyBind) bool {
		return bind.Transparent || strings.Contains(bind.Address.Value, "server_addr")
	}
	hasBorrower := func(s BlockSettings) bool { return borrows(s.ProxySettings.Bind) || borrows(s.GRPCSettings.Bind) }
	ports := map[uint16]bool{}
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			blocks := appendSettings([]BlockSettings{{s.Settings, s.ProtocolSettings}}, s.Locations, s.Rewrite)
			if !slices.ContainsFunc(blocks, hasBorrower) {
				continue
			}
			for _, l := range s.Listens {
				ports[cmp.Or(l.Addr.Port(), l.Port)] = true
			}
		}
	}
	return ports
}

// SourceAddrs returns the constant addresses of proxy_bind and its relatives.
func SourceAddrs(cfg *config.Config) map[netip.Addr]bool {
	addrs := map[netip.Addr]bool{}
	for _, s := range AllSettings(cfg) {
		for _, bind := range []config.ProxyBind{s.ProxySettings.Bind, s.GRPCSettings.Bind} {
			text := bind.Address.Value
			if withPort, err := netip.ParseAddrPort(text); err == nil {
				addrs[withPort.Addr()] = true
			} else if addr, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
				addrs[addr] = true
			}
		}
	}
	return addrs
}
