package failover

import (
	"net"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/discovery/zone"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
)

// SetTXTSource sets the source of the DNS server's TXT records. It must be called before the cluster opens.
func (s *Service) SetTXTSource(source zone.TXTSource) { s.txtSource = source }

// startDNSServer starts the DNS server that answers with the addresses of the serving nodes.
func (s *Service) startDNSServer() error {
	if s.cluster.Config() == nil || s.cluster.Config().DNS == nil {
		return nil
	}
	conf := s.cluster.Config().DNS
	packets, err := s.listenDNSUDP(conf.Listen)
	if err != nil {
		return err
	}
	connections, err := s.listenDNSTCP(conf.Listen)
	if err != nil {
		packets.Close()
		return err
	}
	s.dnsServer = zone.Serve(zone.Options{Zone: conf.Zone, Nodes: s.dnsZoneNodes, TXT: s.txtSource, Tasks: s.env.Tasks}, packets, connections)
	return nil
}

func (s *Service) listenDNSUDP(at netip.AddrPort) (net.PacketConn, error) {
	if h := s.env.Host; h.IsSimulated() {
		return h.ListenPacket("udp", at.String())
	}
	udp, err := s.opts.BindDNSSocket(&listen.AddressSpec{Addr: at, UDP: true})
	if err != nil {
		return nil, err
	}
	defer udp.Close()
	return net.FilePacketConn(udp)
}

func (s *Service) listenDNSTCP(at netip.AddrPort) (net.Listener, error) {
	if h := s.env.Host; h.IsSimulated() {
		return h.Listen("tcp", at.String())
	}
	spec := &listen.AddressSpec{Addr: at}
	tcp, err := s.opts.BindDNSSocket(spec)
	if err != nil {
		return nil, err
	}
	defer tcp.Close()
	return listen.Listen(tcp, spec)
}

// dnsZoneNodes returns the live nodes and the client addresses that they advertise.
func (s *Service) dnsZoneNodes() (list []zone.Node) {
	view := s.clusterView()
	hasSoundNode := slices.ContainsFunc(view.Nodes, func(n placement.Node) bool {
		return n.Ready && n.Capabilities.Has(capability.FollowsLog)
	})
	for _, n := range view.Nodes {
		mayBeDead := !n.IsSelf && (view.IsIsolated || (hasSoundNode && s.mayOnlySend(&n)))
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

// mayOnlySend reports whether a node's own announcement that it is cut off is all that has made it count as alive again.
func (s *Service) mayOnlySend(n *placement.Node) bool {
	m, _ := s.cluster.Gossip().Member(n.ID)
	return !n.Capabilities.Has(capability.FollowsLog) && m.AckedAt.Before(m.AliveChangedAt)
}
