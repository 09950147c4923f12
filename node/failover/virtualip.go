package failover

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/vip"
)

// Prepare implements cluster.Failover. It creates the agent that holds the virtual IPs assigned to this node, and returns the addresses
// that this node claims: virtual IPs and its own client-facing addresses.
func (s *Service) Prepare() (claims string, err error) {
	conf := s.cluster.Config()
	clients := conf.DNS.ClientFacingAddrs(conf.Listen.Addr())
	if len(conf.Addresses) == 0 {
		var list []placement.Claim
		for _, a := range clients {
			list = append(list, placement.Claim{Addr: a, IsNodeOwnAddr: true})
		}
		return placement.EncodeClaims(list), nil
	}
	for _, warning := range GatewayWarnings(s.env.Host, conf) {
		s.env.Log.Logf(errorlog.Warn, 0, "%s", warning)
	}
	holder, err := s.opts.OpenVIPHolder(conf.Addresses)
	if err != nil {
		return "", err
	}
	if s.flapFile == nil {
		s.flapFile = durable.NewFile[vip.FlapHistory](s.env.Files, "flaps.json", 1)
	}
	agent := vip.New(vip.Options{
		VirtualIPs:        conf.Addresses,
		ClientFacingAddrs: clients,
		SelfID:            string(s.cluster.SelfID()),
		NodeName:          conf.Node,
		Holder:            holder,
		GetClusterView:    s.clusterView,
		Log:               s.logf,
		Tasks:             s.env.Tasks,
		DrainIPs:          s.balancer.DrainIPs,
		Loopback:          s.opts.Loopback,
		ConnectionKeeper:  s.steering,
		Inherited:         s.vipHandover,
		FlapFile:          s.flapFile,
		Readiness:         s.readiness,
		HasOtherSites:     s.opts.HasOtherSites,
		IsJoining:         s.cluster.IsJoiningExistingCluster,
		GossipVIPClaims:   s.cluster.PublishAddresses,
	})
	s.agent.Store(agent)
	return agent.InitialClaims(), nil
}

// GatewayWarnings returns a warning for each virtual IP without a gateway, unless the cluster has only this node.
func GatewayWarnings(h host.Host, conf *config.Cluster) (list []string) {
	if conf.Expect <= 1 && joinsOnlyItself(h, conf) {
		return nil
	}
	for i := range conf.Addresses {
		v := &conf.Addresses[i]
		if text := vip.GatewayWarning(h, v); text != "" {
			list = append(list, fmt.Sprintf("virtual IP %s: %s in %s", v.Addr(), text, v.Pos))
		}
	}
	return list
}

// joinsOnlyItself reports whether a cluster block names no other node, like the one that "weir cluster init" writes.
func joinsOnlyItself(h host.Host, conf *config.Cluster) bool {
	if len(conf.Join) != 1 {
		return len(conf.Join) == 0
	}
	addr, err := netip.ParseAddr(conf.Join[0].Host)
	if err != nil {
		return false
	}
	listen, err := cluster.ListenAddr(h, conf, vip.LeasedAddrs)
	return err == nil && listen == netip.AddrPortFrom(addr, conf.Join[0].Port)
}

// AwaitVIPRelease waits until a node that has begun to drain has released its virtual IPs, or cancel is closed. s may be nil.
func (s *Service) AwaitVIPRelease(cancel <-chan struct{}) {
	if s != nil {
		s.agent.Load().Reconcile(cancel)
	}
}

// HeldVIPs returns the virtual IPs that this node holds.
func (s *Service) HeldVIPs() []string {
	return placement.HeldVIPs(s.cluster.SelfGossipMeta().Addresses)
}

// MayHaveUnreachableRival reports whether a node that gossip does not reach may want a virtual IP that moves by ARP or neighbor discovery.
func (s *Service) MayHaveUnreachableRival() bool {
	if !slices.ContainsFunc(s.cluster.Config().Addresses, func(v config.VirtualIP) bool { return !v.Cloud }) {
		return false
	}
	view := s.clusterView()
	isCutOff := view.IsIsolated || view.Connectivity == vip.InMinority
	return isCutOff || slices.ContainsFunc(view.Nodes, func(n placement.Node) bool { return n.Unreachable })
}

// VIPStatus describes a virtual IP.
type VIPStatus struct {
	vip.Status     // on this node
	Address        string
	HasHook        bool
	Holders        []placement.Node
	HasGateway     bool
	Warning        string // a risk in the setup, or ""
	NoFailoverNode bool   // no other node could take over the virtual IP from this one
	HasCandidate   bool   // some ready node can hold it
}

// VIPStatus returns the holders of each configured virtual IP.
func (s *Service) VIPStatus() (list []VIPStatus) {
	if len(s.cluster.Config().Addresses) == 0 {
		return nil
	}
	nodes := s.clusterView().Nodes
	size, _ := s.cluster.NumActiveMembers()
	for i := range s.cluster.Config().Addresses {
		v := &s.cluster.Config().Addresses[i]
		status := VIPStatus{Status: s.agent.Load().Status(i), Address: v.Addr().String(), HasHook: v.Run != "", Holders: holdersOf(v.Addr(), nodes)}
		noGateway := vip.GatewayWarning(s.env.Host, v)
		status.HasGateway = noGateway == ""
		switch {
		case v.Cloud && size == 2:
			status.Warning = `with "mode=cloud", it cannot fail over after a crash of the leader, because the other of two nodes is no majority`
		case size > 1:
			status.Warning = cmp.Or(noGateway, status.GatewayWarning)
		}
		here := false
		standby := false
		for _, n := range nodes {
			claim, ok := n.Claim(v.Addr())
			self := n.ID == string(s.cluster.SelfID())
			here = here || (ok && n.Ready && self)
			standby = standby || (ok && n.Ready && !self && !claim.IsLastResort())
		}
		status.NoFailoverNode = here && !standby
		status.HasCandidate = here || standby
		list = append(list, status)
	}
	return list
}

// holdersOf returns the live nodes that hold a virtual IP. Unconfirmed holders count only if there is no other.
func holdersOf(addr netip.Addr, nodes []placement.Node) (confirmed []placement.Node) {
	var unconfirmed []placement.Node
	for _, n := range nodes {
		switch claim, _ := n.Claim(addr); {
		case !n.Alive || !claim.Held:
		case claim.Unconfirmed:
			unconfirmed = append(unconfirmed, n)
		default:
			confirmed = append(confirmed, n)
		}
	}
	if confirmed == nil {
		return unconfirmed
	}
	return confirmed
}

// AddressProblem implements cluster.Failover.
func (s *Service) AddressProblem() string {
	agent := s.agent.Load()
	for i := 0; agent != nil && i < len(s.cluster.Config().Addresses); i++ {
		if why := agent.Status(i).Problem; why != "" {
			return fmt.Sprintf("cannot hold virtual IP %s: %s", s.cluster.Config().Addresses[i].Addr(), why)
		}
	}
	return ""
}
