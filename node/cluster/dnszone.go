package cluster

import (
	"net"
	"net/netip"

	"github.com/weir-lb/weir/discovery/zone"
	"github.com/weir-lb/weir/lb/listen"
)

// SetTXTSource sets the source of the DNS server's TXT records. It must be called before Open.
func (c *Cluster) SetTXTSource(source zone.TXTSource) { c.dnsTXTRecordSource = source }

// startDNSServer starts the DNS server that answers with the addresses of the serving nodes.
func (c *Cluster) startDNSServer() error {
	if c.Config() == nil || c.Config().DNS == nil {
		return nil
	}
	conf := c.Config().DNS
	packets, err := c.listenDNSUDP(conf.Listen)
	if err != nil {
		return err
	}
	connections, err := c.listenDNSTCP(conf.Listen)
	if err != nil {
		packets.Close()
		return err
	}
	server := zone.Serve(zone.Options{Zone: conf.Zone, Nodes: c.dnsZoneNodes, TXT: c.dnsTXTRecordSource, Tasks: c.opts.Tasks}, packets, connections)
	c.onStop("stop DNS server", server.Close)
	return nil
}

func (c *Cluster) listenDNSUDP(at netip.AddrPort) (net.PacketConn, error) {
	if h := c.startupResources.host; h.IsSimulated() {
		return h.ListenPacket("udp", at.String())
	}
	udp, err := c.opts.BindDNSSocket(&listen.AddressSpec{Addr: at, UDP: true})
	if err != nil {
		return nil, err
	}
	defer udp.Close()
	return net.FilePacketConn(udp)
}

func (c *Cluster) listenDNSTCP(at netip.AddrPort) (net.Listener, error) {
	if h := c.startupResources.host; h.IsSimulated() {
		return h.Listen("tcp", at.String())
	}
	spec := &listen.AddressSpec{Addr: at}
	tcp, err := c.opts.BindDNSSocket(spec)
	if err != nil {
		return nil, err
	}
	defer tcp.Close()
	return listen.Listen(tcp, spec)
}

// dnsZoneNodes returns the live nodes and the client addresses that they advertise.
func (c *Cluster) dnsZoneNodes() (list []zone.Node) {
	view := c.clusterViewForVIPs()
	for _, n := range view.Nodes {
		mayBeDead := view.IsIsolated && n.ID != string(c.SelfID())
		one := zone.Node{Name: n.Name, Ready: n.Ready && !mayBeDead}
		for _, claim := range n.Claims {
			if claim.IsNodeOwnAddr {
				one.Addrs = append(one.Addrs, claim.Addr)
			}
		}
		if n.Alive && one.Addrs != nil {
			list = append(list, one)
		}
	}
	return list
}
