package vip

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

// CheckVirtualIPs returns one line for each currently detectable problem that would keep this machine from holding an address.
func CheckVirtualIPs(h host.Host, list []config.VirtualIP) (problems []string) {
	m := NewVIPManager(h, list)
	defer m.closeConns()
	for i := range list {
		v := &list[i]
		reason := ""
		if !v.Cloud {
			reason = m.checkNetwork(i)
		}
		if reason == "" {
			reason = m.hooks.unusableReason(v)
		}
		if reason != "" {
			problems = append(problems, fmt.Sprintf("virtual IP %s: %s in %s", v.Addr(), reason, v.Pos))
		}
	}
	return problems
}

// checkNetwork returns why this machine could not add and announce virtual IP i, or "".
func (m *VIPManager) checkNetwork(i int) string {
	v := &m.vips[i]
	present, err := m.kernel.Addresses()
	l, reason := m.checkEligible(v, present[v.Addr()])
	if reason == "" {
		reason = m.cannotAcquireReason(i, l)
	}
	network := v.Prefix.Masked()
	switch {
	case reason != "":
		return reason
	case err != nil:
		return err.Error()
	case !v.Prefix.IsSingleIP() && !slices.ContainsFunc(m.kernel.Networks(l), func(p netip.Prefix) bool { return p.Masked() == network }):
		return fmt.Sprintf("interface %q has no address in %s", l.Name, network)
	}
	return ""
}
