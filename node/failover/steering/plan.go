package steering

import (
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/failover/netif"
)

// offer is a node's state for one address. It is part of an RPC format.
type offer struct {
	Addr    netip.Addr `json:"address"`
	Problem string     `json:"problem,omitempty"` // why the node cannot pass on packets; the other fields are then empty

	NodeAddr netip.Addr `json:"node_address,omitzero"`
	MAC      string     `json:"mac,omitempty"`
	Ports    portLists  `json:"ports"`
	QUICIDs  []uint32   `json:"quic_ids,omitempty"`

	IsActive    bool `json:"active,omitempty"`      // it may have connections whose packets arrive elsewhere
	IsNew       bool `json:"new,omitempty"`         // it has had no connections yet, and may not know all nodes
	Holds       bool `json:"holds,omitempty"`       // it holds the virtual IP
	Stands      bool `json:"stands,omitempty"`      // it also keeps its connections if it loses the address without notice
	Distributes bool `json:"distributes,omitempty"` // it has "distribute"
	Serves      bool `json:"serves,omitempty"`      // it takes a share of the new connections
	HasRoute    bool `json:"has_route,omitempty"`   // it has a default route
}

// portLists has a node's ports in ascending order.
type portLists struct {
	TCP  []uint16 `json:"tcp,omitempty"`
	UDP  []uint16 `json:"udp,omitempty"`
	QUIC []uint16 `json:"quic,omitempty"`
}

func (l *portLists) isEmpty() bool { return len(l.TCP)+len(l.UDP)+len(l.QUIC) == 0 }

func (l *portLists) of(protocol netif.Protocol) *[]uint16 {
	switch protocol {
	case netif.UDP:
		return &l.UDP
	case netif.QUIC:
		return &l.QUIC
	}
	return &l.TCP
}

// without returns a copy that lacks some ports.
func (l *portLists) without(ports map[uint16]bool) portLists {
	filter := func(list []uint16) []uint16 {
		return slices.DeleteFunc(slices.Clone(list), func(port uint16) bool { return ports[port] })
	}
	return portLists{TCP: filter(l.TCP), UDP: filter(l.UDP), QUIC: filter(l.QUIC)}
}

func (l *portLists) has(protocol netif.Protocol, port uint16) bool {
	_, found := slices.BinarySearch(*l.of(protocol), port)
	return found
}

// portsOf returns the ports on which the listeners get the clients of addr.
func portsOf(addr netip.Addr, listeners []listen.AddressSpec) (lists portLists) {
	for _, l := range listeners {
		if !l.AcceptsClientsOf(addr) {
			continue
		}
		protocol := netif.TCP
		switch {
		case l.QUIC:
			protocol = netif.QUIC
		case l.UDP:
			protocol = netif.UDP
		}
		*lists.of(protocol) = append(*lists.of(protocol), l.Addr.Port())
	}
	for _, list := range []*[]uint16{&lists.TCP, &lists.UDP, &lists.QUIC} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return lists
}

// neighbor is a peer in the same subnet.
type neighbor struct {
	offer
	isSilent     bool // see address.isSilent
	isReachable  bool // its path is verified, and works now
	isResponsive bool // its process responds
	isAwaited    bool // see netif.SteeringPeer
	isPresent    bool // its machine answers, even if it is silent
}

// makePlan returns where the packets of an address go. Nodes that have the same offers and working paths choose the same servers.
func makePlan(own *offer, neighbors []neighbor) netif.SteeringPlan {
	plan := netif.SteeringPlan{Addr: own.Addr, QUICIDs: own.QUICIDs}
	slices.SortFunc(neighbors, func(a, b neighbor) int { return a.NodeAddr.Compare(b.NodeAddr) })
	for _, n := range neighbors {
		ids := n.QUICIDs[:min(len(n.QUICIDs), netif.MaxQUICIDsPerNode)]
		plan.Peers = append(plan.Peers, netif.SteeringPeer{Addr: n.NodeAddr, MAC: n.MAC, QUICIDs: ids, IsAwaited: n.isAwaited})
	}
	for _, protocol := range []netif.Protocol{netif.TCP, netif.UDP, netif.QUIC} {
		for _, port := range *own.Ports.of(protocol) {
			withPort := slices.DeleteFunc(slices.Clone(neighbors), func(n neighbor) bool { return !n.Ports.has(protocol, port) })
			addPort(&plan, netif.PortGroup{Protocol: protocol, Servers: serversOf(own, withPort), Search: searchOf(protocol, withPort)}, port)
		}
	}
	return plan
}

func addPort(plan *netif.SteeringPlan, group netif.PortGroup, port uint16) {
	i := slices.IndexFunc(plan.Groups, func(g netif.PortGroup) bool {
		return g.Protocol == group.Protocol && slices.Equal(g.Servers, group.Servers) && slices.Equal(g.Search, group.Search)
	})
	if i < 0 {
		i = len(plan.Groups)
		plan.Groups = append(plan.Groups, group)
	}
	plan.Groups[i].Ports = append(plan.Groups[i].Ports, port)
}

// serversOf returns the nodes that get new connections: those that serve if the holder distributes, and otherwise the holder.
func serversOf(own *offer, neighbors []neighbor) (servers []netip.Addr) {
	holder := own
	if i := slices.IndexFunc(neighbors, func(n neighbor) bool { return n.Holds && n.isReachable }); i >= 0 && !own.Holds {
		holder = &neighbors[i].offer
	}
	if own.Distributes && holder.Distributes {
		canReply := func(o *offer) bool { return o.HasRoute || !holder.HasRoute }
		if own.Serves && canReply(own) {
			servers = append(servers, own.NodeAddr)
		}
		for _, n := range neighbors {
			if n.Serves && n.isReachable && n.isResponsive && canReply(&n.offer) {
				servers = append(servers, n.NodeAddr)
			}
		}
	}
	if servers == nil {
		return []netip.Addr{holder.NodeAddr}
	}
	slices.SortFunc(servers, netip.Addr.Compare)
	return servers
}

// searchOf returns the peers that may have older connections. One that is not verified yet counts, because it may have verified the path.
// A QUIC packet names its node, so one that has only stalled holds up no other.
func searchOf(protocol netif.Protocol, neighbors []neighbor) (search []netip.Addr) {
	for _, n := range neighbors {
		isVisited := !n.isSilent || (protocol == netif.QUIC && n.isPresent)
		if n.IsActive && !n.IsNew && isVisited {
			search = append(search, n.NodeAddr)
		}
	}
	return search
}
