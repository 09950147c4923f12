package node

import (
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/weir-lb/weir/discovery/zone"
	"github.com/weir-lb/weir/lb/listen"
)

// serveZone starts the DNS server that answers with the addresses of the serving nodes.
func (c *cluster) serveZone(k *privsepClient) error {
	if c.resources.conf == nil || c.resources.conf.DNS == nil {
		return nil
	}
	conf := c.resources.conf.DNS
	udp, err := k.bind(&listen.Spec{Addr: conf.Listen, UDP: true})
	if err != nil {
		return err
	}
	defer udp.Close()
	packets, err := net.FilePacketConn(udp)
	if err != nil {
		return err
	}
	connections, err := listenZone(k, conf.Listen)
	if err != nil {
		packets.Close()
		return err
	}
	server := zone.Serve(conf.Zone, c.zoneNodes, packets, connections)
	c.onStop("ending the name server", server.Close)
	return nil
}

func listenZone(k *privsepClient, at netip.AddrPort) (net.Listener, error) {
	tcp, err := k.bind(&listen.Spec{Addr: at})
	if err != nil {
		return nil, err
	}
	defer tcp.Close()
	if err := syscall.Listen(int(tcp.Fd()), listen.DefaultBacklog); err != nil {
		return nil, os.NewSyscallError("listen", err)
	}
	return net.FileListener(tcp)
}

// zoneNodes returns the live nodes and the client addresses that they advertise.
func (c *cluster) zoneNodes() (list []zone.Node) {
	for _, n := range c.vipView().Nodes {
		one := zone.Node{Name: n.Name, Ready: n.Ready}
		for _, claim := range n.Claims {
			if claim.Client {
				one.Addrs = append(one.Addrs, claim.Addr)
			}
		}
		if n.Alive && one.Addrs != nil {
			list = append(list, one)
		}
	}
	return list
}
