package vip

import (
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

// NewVIPManager is NewVIPManagerOn for the real machine.
//
// Deprecated: Use NewVIPManagerOn.
func NewVIPManager(list []config.VirtualIP) *VIPManager {
	return NewVIPManagerOn(host.Host{}, list)
}

// CheckVirtualIPs is CheckVirtualIPsOn for the real machine.
//
// Deprecated: Use CheckVirtualIPsOn.
func CheckVirtualIPs(list []config.VirtualIP) []string {
	return CheckVirtualIPsOn(host.Host{}, list)
}

// GatewayWarning is GatewayWarningOn for the real machine.
//
// Deprecated: Use GatewayWarningOn.
func GatewayWarning(v *config.VirtualIP) string {
	return GatewayWarningOn(host.Host{}, v)
}

// RenewLoopback is RenewLoopbackOn for the real machine.
//
// Deprecated: Use RenewLoopbackOn.
func RenewLoopback(addrs []netip.Addr) (problems []string, err error) {
	return RenewLoopbackOn(host.Host{}, addrs)
}

// CheckLoopback is CheckLoopbackOn for the real machine.
//
// Deprecated: Use CheckLoopbackOn.
func CheckLoopback(addrs []netip.Addr) (problems []string) {
	return CheckLoopbackOn(host.Host{}, addrs)
}

// LeasedAddrs is LeasedAddrsOn for the real machine.
//
// Deprecated: Use LeasedAddrsOn.
func LeasedAddrs() []netip.Addr {
	return LeasedAddrsOn(host.Host{})
}
