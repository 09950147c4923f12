package lb

import (
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/internal/errorlog"
)

// applyDebugConnections makes the error logs of the generation write every level for the clients of debug_connection.
func (c *compiler) applyDebugConnections() {
	if len(c.g.conf.DebugConnections) == 0 || len(c.g.errorLogs) == 0 {
		return
	}
	var networks []netip.Prefix
	hasUnix := false
	for _, d := range c.g.conf.DebugConnections {
		switch {
		case d.Unix:
			hasUnix = true
		case d.Host == "":
			networks = append(networks, d.Prefix)
		default:
			addrs, err := c.lookupHost(d.Host, d.Pos)
			if err != nil { // a debugging aid must not keep a node from starting
				c.b.options.Log.Logf(errorlog.Error, 0, `"debug_connection" is ignored: host %q not found in %s`, d.Host, d.Pos)
			}
			for _, a := range addrs {
				networks = append(networks, netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()))
			}
		}
	}
	isSelected := func(client netip.Addr) bool {
		if !client.IsValid() {
			return hasUnix
		}
		return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(client.Unmap().WithZone("")) })
	}
	for _, l := range c.g.errorLogs {
		l.SetDebugClients(isSelected)
	}
}
