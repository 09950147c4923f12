package cluster

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/vip"
)

// prepareVIPs creates the agent that holds the virtual IPs assigned to this node. It returns the addresses that this
// node claims, encoded for gossip: virtual IPs and its own client-facing addresses.
func (c *Cluster) prepareVIPs() (claims string, err error) {
	conf := c.Config()
	clients := conf.DNS.ClientFacingAddrs(conf.Listen.Addr())
	if len(conf.Addresses) == 0 {
		var list []vip.VIPClaim
		for _, a := range clients {
			list = append(list, vip.VIPClaim{Addr: a, IsNodeOwnAddr: true})
		}
		return vip.EncodeClaims(list), nil
	}
	for _, warning := range GatewayWarnings(c.startupResources.host, conf) {
		c.log.Logf(errorlog.Warn, 0, "%s", warning)
	}
	holder, err := c.opts.VIPHolder(conf.Addresses)
	if err != nil {
		return "", err
	}
	if c.vipFlapFile == nil {
		c.vipFlapFile = durable.NewFile[vip.FlapHistory](c.files, "flaps.json", 1)
	}
	agent := vip.New(vip.Options{
		VirtualIPs: conf.Addresses, ClientFacingAddrs: clients, SelfID: string(c.SelfID()), NodeName: conf.Node,
		Holder: holder, GetClusterView: c.clusterViewForVIPs, Log: c.logf, Tasks: c.opts.Tasks, DrainIPs: c.opts.DrainIPs,
		Loopback:         c.opts.Loopback,
		ConnectionKeeper: c.connectionKeeper,
		Inherited:        c.vipHandover,
		FlapFile:         c.vipFlapFile,
		Readiness:        c.readiness,
		HasOtherSites:    c.hasOtherSites,
		IsJoining:        c.isJoiningExistingCluster,
		GossipVIPClaims:  func(claims string) { c.sendMeta(0, func(m *gossip.NodeMeta) { m.Addresses = claims }) },
	})
	c.vipAgent.Store(agent)
	return agent.InitialClaims(), nil
}

// SetSiteComparison sets vip.Options.HasOtherSites. It must be called before Open.
func (c *Cluster) SetSiteComparison(hasOtherSites func() bool) {
	c.hasOtherSites = func() bool { return c.startupResources.hasSharedConfig && hasOtherSites() }
}

// SetConnectionKeeper sets what keeps the connections of a virtual IP that moves. It must be called before Open.
func (c *Cluster) SetConnectionKeeper(keeper vip.ConnectionKeeper) { c.connectionKeeper = keeper }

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
	listen, err := ListenAddr(h, conf)
	return err == nil && listen == netip.AddrPortFrom(addr, conf.Join[0].Port)
}

// AwaitVIPRelease waits until a node that has begun to drain has released its virtual IPs, or cancel is closed. c may be nil.
func (c *Cluster) AwaitVIPRelease(cancel <-chan struct{}) {
	if c != nil {
		c.vipAgent.Load().Reconcile(cancel)
	}
}

// releaseVIPs releases the virtual IPs and immediately announces that this node is stopping.
func (c *Cluster) releaseVIPs() error {
	agent := c.vipAgent.Load()
	if agent == nil {
		return nil
	}
	return agent.Close(func() {
		if !c.gossipStopped.Load() {
			c.announceStop()
		}
	})
}

// HandOverVIPs keeps the virtual IPs on this machine for up to limit, until a new process adopts them.
func (c *Cluster) HandOverVIPs(limit time.Duration) error {
	state, err := c.vipAgent.Load().HandOver(limit)
	if state != nil {
		c.vipHandover = state
	}
	return err
}

// RetainVIPs keeps the virtual IPs of an upgrade's failed process on this machine for up to limit, until Reopen adopts them. c may be nil.
func (c *Cluster) RetainVIPs(limit time.Duration) error {
	if c == nil || c.vipAgent.Load() == nil {
		return nil
	}
	holder, err := c.opts.VIPHolder(c.Config().Addresses)
	if err != nil {
		return err
	}
	return vip.Retain(holder, limit, c.opts.Tasks)
}

// VIPHandover returns what HandOverVIPs has left for the Options of a new process. c may be nil.
func (c *Cluster) VIPHandover() vip.Handover {
	if c == nil {
		return nil
	}
	return c.vipHandover
}

// clusterViewForVIPs returns the current gossip view of the cluster for virtual IP assignment.
func (c *Cluster) clusterViewForVIPs() vip.ClusterView {
	self := string(c.SelfID())
	isAlone := true
	var v vip.ClusterView
	for _, m := range c.Members() {
		if m.ID == self {
			continue
		}
		isAlone = isAlone && !m.Alive
		if m.Witness { // it counts only for the majority
			continue
		}
		m.Restarting = m.Restarting || (!m.Alive && c.Departure(state.NodeID(m.ID)).Stopped)
		v.Nodes = append(v.Nodes, vipNode(m.ID, &m.NodeMeta, m.Alive))
	}
	v.Nodes = append(v.Nodes, vipNode(self, c.selfMeta.Load(), !c.gossipStopped.Load()))
	c.setConnectivity(&v, isAlone)
	return v
}

func vipNode(id string, m *gossip.NodeMeta, alive bool) vip.Node {
	n := vip.Node{ID: id, Name: m.Name, Alive: alive, Unreachable: !alive && !m.Restarting, Claims: vip.DecodeClaims(m.Addresses)}
	switch {
	case !alive && m.Restarting:
		n.NotReadyReason = "has stopped"
	case !alive:
		n.NotReadyReason = "is unreachable"
	case m.Draining:
		n.NotReadyReason = "is draining"
	case m.Refused:
		n.NotReadyReason = "is rejected by the cluster"
	case m.Restarting:
		n.NotReadyReason = "is shutting down"
	case !m.Ready && capability.Faults(m.Faults).Reason() != "":
		n.NotReadyReason = capability.Faults(m.Faults).Reason()
	case !m.Ready && m.Impairments != 0:
		n.NotReadyReason = (capability.All &^ capability.Set(m.Impairments)).Lacks(capability.All)
	case !m.Ready:
		n.NotReadyReason = "is not ready"
	default:
		n.Ready = true
	}
	return n
}

// HeldVIPs returns the virtual IPs that this node holds.
func (c *Cluster) HeldVIPs() []string {
	if meta := c.selfMeta.Load(); meta != nil {
		return vip.HeldVIPs(meta.Addresses)
	}
	return nil
}

// MayHaveUnreachableRival reports whether a node that gossip does not reach may want a virtual IP that moves by ARP or neighbor discovery.
func (c *Cluster) MayHaveUnreachableRival() bool {
	if !slices.ContainsFunc(c.Config().Addresses, func(v config.VirtualIP) bool { return !v.Cloud }) {
		return false
	}
	view := c.clusterViewForVIPs()
	isCutOff := view.IsIsolated || view.Connectivity == vip.InMinority
	return isCutOff || slices.ContainsFunc(view.Nodes, func(n vip.Node) bool { return n.Unreachable })
}

// VIPStatus describes a virtual IP.
type VIPStatus struct {
	vip.Status     // on this node
	Address        string
	HasHook        bool
	Holders        []vip.Node
	HasGateway     bool
	Warning        string // a risk in the setup, or ""
	NoFailoverNode bool   // no other node could take over the virtual IP from this one
}

// VIPStatus returns the holders of each configured virtual IP.
func (c *Cluster) VIPStatus() (list []VIPStatus) {
	if len(c.Config().Addresses) == 0 {
		return nil
	}
	nodes := c.clusterViewForVIPs().Nodes
	size := len(c.activeMembers())
	for i := range c.Config().Addresses {
		v := &c.Config().Addresses[i]
		status := VIPStatus{Status: c.vipAgent.Load().Status(i), Address: v.Addr().String(), HasHook: v.Run != "", Holders: holdersOf(v.Addr(), nodes)}
		noGateway := vip.GatewayWarning(c.startupResources.host, v)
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
			self := n.ID == string(c.SelfID())
			here = here || (ok && n.Ready && self)
			standby = standby || (ok && n.Ready && !self && !claim.IsLastResort())
		}
		status.NoFailoverNode = here && !standby
		list = append(list, status)
	}
	return list
}

// holdersOf returns the live nodes that hold a virtual IP. Unconfirmed holders count only if there is no other.
func holdersOf(addr netip.Addr, nodes []vip.Node) (confirmed []vip.Node) {
	var unconfirmed []vip.Node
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

// vipProblem returns why this node cannot hold one of its virtual IPs, or "".
func (c *Cluster) vipProblem() string {
	agent := c.vipAgent.Load()
	for i := 0; agent != nil && i < len(c.Config().Addresses); i++ {
		if why := agent.Status(i).Problem; why != "" {
			return fmt.Sprintf("cannot hold virtual IP %s: %s", c.Config().Addresses[i].Addr(), why)
		}
	}
	return ""
}
