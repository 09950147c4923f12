package network

import "fmt"

// Route connects two hosts of different networks through a new router, whose addresses in them are gatewayA and gatewayB. It
// forwards packets of up to mtu bytes. The links of both hosts keep their MTU of 1,500 bytes, so they cannot tell.
func Route(a *Host, gatewayA string, b *Host, gatewayB string, mtu int) {
	a.network.t.Helper()
	router := a.network.Host("router", gatewayA)
	b.network.attach(router.namespace, "eth1", gatewayB)
	router.runWithStdin("1", "tee", "/proc/sys/net/ipv4/ip_forward")
	router.ip(
		fmt.Sprintf("route add %v dev eth0 mtu lock %d", a.Addr, mtu),
		fmt.Sprintf("route add %v dev eth1 mtu lock %d", b.Addr, mtu),
	)
	a.ip(fmt.Sprintf("route add %v via %s", b.Addr, gatewayA))
	b.ip(fmt.Sprintf("route add %v via %s", a.Addr, gatewayB))
}
