package network

import "fmt"

// Route connects two hosts of different networks through a new router, whose addresses in them are gatewayA and gatewayB. It
// forwards packets of up to mtu bytes. The links of both hosts keep their MTU of 1,500 bytes, so they cannot tell.
func Route(a *Host, gatewayA string, b *Host, gatewayB string, mtu int) {
	a.network.t.Helper()
	router := a.network.Host("router", gatewayA)
	b.network.Connect(router, "eth1", gatewayB)
	router.Forward()
	router.ip(
		fmt.Sprintf("route add %v dev eth0 mtu lock %d", a.Addr, mtu),
		fmt.Sprintf("route add %v dev eth1 mtu lock %d", b.Addr, mtu),
	)
	a.ip(fmt.Sprintf("route add %v via %s", b.Addr, gatewayA))
	b.ip(fmt.Sprintf("route add %v via %s", a.Addr, gatewayB))
}

// Connect attaches a host of another network to this one, through a new device with addr.
func (n *Network) Connect(h *Host, device, addr string) {
	n.t.Helper()
	n.attach(h.namespace, device, addr)
}

// Forward makes the host a router. It spreads the connections of one client over equal routes, and sends no redirects.
func (h *Host) Forward() {
	h.t.Helper()
	h.runWithStdin("1", "tee", "/proc/sys/net/ipv4/ip_forward", "/proc/sys/net/ipv4/fib_multipath_hash_policy")
	h.runWithStdin("0", "tee", "/proc/sys/net/ipv4/conf/all/send_redirects", "/proc/sys/net/ipv4/conf/eth0/send_redirects")
}

// IP runs ip(8) commands on the host.
func (h *Host) IP(commands ...string) {
	h.t.Helper()
	h.ip(commands...)
}
