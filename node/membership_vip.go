package node

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/address"
	"github.com/weir-lb/weir/node/control"
)

// prepareVIPs creates the agent that holds the virtual IPs assigned to this node. It returns the encoded claims to
// gossip: virtual IPs and the node's own client addresses.
func (c *cluster) prepareVIPs(o clusterOptions) (claims string, err error) {
	conf := c.resources.conf
	clients := conf.DNS.ClientAddrs(conf.Listen.Addr())
	if len(conf.Addresses) == 0 {
		var list []address.Claim
		for _, a := range clients {
			list = append(list, address.Claim{Addr: a, Client: true})
		}
		return address.EncodeClaims(list), nil
	}
	for _, warning := range gatewayWarnings(conf) {
		c.logf("warn", "%s", warning)
	}
	holder, err := o.privsep.vipHolder(conf.Addresses)
	if err != nil {
		return "", err
	}
	agent := address.New(address.Options{
		Addresses: conf.Addresses, ClientAddrs: clients, Self: string(c.selfID()), Name: conf.Node,
		Machine: holder, View: c.vipView, Log: c.logf, DrainIPs: c.syncer.balancer.DrainIPs,
		Publish: func(claims string) { c.updateMeta(0, func(m *gossip.Meta) { m.Addresses = claims }) },
	})
	c.vipAgent.Store(agent)
	return agent.Claims(), nil
}

// gatewayWarnings returns a warning for each virtual IP without a gateway, unless the cluster has only this node.
func gatewayWarnings(conf *config.Cluster) (list []string) {
	if conf.Expect == 1 && len(conf.Join) == 0 {
		return nil
	}
	for i := range conf.Addresses {
		v := &conf.Addresses[i]
		if text := address.GatewayWarning(v); text != "" {
			list = append(list, fmt.Sprintf("virtual address %s: %s in %s", v.Addr(), text, v.Pos))
		}
	}
	return list
}

// releaseVIPs releases the virtual IPs and immediately announces that this node is stopping.
func (c *cluster) releaseVIPs() error {
	agent := c.vipAgent.Load()
	if agent == nil {
		return nil
	}
	err := agent.Close()
	if !c.gossipStopped.Load() {
		c.announceStop()
	}
	return err
}

// vipView returns the current gossip view of the cluster for virtual IP assignment.
func (c *cluster) vipView() address.View {
	self, alive, left := string(c.selfID()), 1, 0
	var v address.View
	for _, m := range c.members() {
		if m.ID == self {
			continue
		}
		if m.Alive {
			alive++
		} else if _, known := c.state().Node(consensus.NodeID(m.ID)); known && m.Restarting {
			left++
		}
		v.Nodes = append(v.Nodes, vipNode(m.ID, &m.Meta, m.Alive))
	}
	v.Nodes = append(v.Nodes, vipNode(self, c.meta.Load(), !c.gossipStopped.Load()))
	v.Connectivity = address.ConnectivityOf(c.numKnownNodes(), alive, left, alive > 1 && c.gossip.Load().Isolated())
	return v
}

func vipNode(id string, m *gossip.Meta, alive bool) address.Node {
	n := address.Node{ID: id, Name: m.Name, Alive: alive, Claims: address.DecodeClaims(m.Addresses)}
	switch {
	case !alive && m.Restarting:
		n.NotReadyReason = "has stopped"
	case !alive:
		n.NotReadyReason = "is dead"
	case m.Draining:
		n.NotReadyReason = "drains"
	case m.Refused:
		n.NotReadyReason = "is refused by the cluster"
	case m.Restarting:
		n.NotReadyReason = "stops"
	case !m.Ready:
		n.NotReadyReason = "is not ready"
	default:
		n.Ready = true
	}
	return n
}

// heldVIPs returns the virtual IPs that a node claims to hold.
func heldVIPs(m *gossip.Meta) (list []string) {
	for _, c := range address.DecodeClaims(m.Addresses) {
		if c.Holds && !c.Client {
			list = append(list, c.Addr.String())
		}
	}
	return list
}

// vipStatus returns the holders of each configured virtual IP.
func (c *cluster) vipStatus() (list []control.VirtualIP) {
	nodes := c.vipView().Nodes
	for i := range c.resources.conf.Addresses {
		v := &c.resources.conf.Addresses[i]
		status := control.VirtualIP{Address: v.Addr().String(), Nodes: []control.NodeName{}, Problem: c.vipAgent.Load().Problem(i)}
		if c.numKnownNodes() > 1 {
			status.Warning = address.GatewayWarning(v)
		}
		here, standby := false, false
		for _, n := range nodes {
			at := slices.IndexFunc(n.Claims, func(claim address.Claim) bool { return !claim.Client && claim.Addr == v.Addr() })
			if at < 0 || !n.Alive {
				continue
			}
			if n.Claims[at].Holds {
				status.Nodes = append(status.Nodes, control.NodeName{ID: n.ID, Name: n.Name})
			}
			self := n.ID == string(c.selfID())
			here, standby = here || self && n.Ready, standby || !self && n.Ready
		}
		status.NoStandby = here && !standby
		list = append(list, status)
	}
	return list
}

// vipProblem returns why this node cannot hold one of its virtual IPs, or "".
func (c *cluster) vipProblem() string {
	agent := c.vipAgent.Load()
	for i := 0; agent != nil && i < len(c.resources.conf.Addresses); i++ {
		if why := agent.Problem(i); why != "" {
			return fmt.Sprintf("it cannot hold virtual address %s: %s", c.resources.conf.Addresses[i].Addr(), why)
		}
	}
	return ""
}
