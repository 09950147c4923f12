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

// prepareAddresses makes what holds virtual addresses as they fall to this node, and returns what the others are told of
// them and of the node's own.
func (c *cluster) prepareAddresses(o clusterOptions) (claims string, err error) {
	conf := c.resources.conf
	clients := conf.DNS.Clients(conf.Listen.Addr())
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
	machine, err := o.keeper.machine(conf.Addresses)
	if err != nil {
		return "", err
	}
	agent := address.New(address.Options{
		Addresses: conf.Addresses, Clients: clients, Self: string(c.self()), Name: conf.Node,
		Machine: machine, View: c.viewAddresses, Log: c.logf, Depart: c.feed.balancer.Depart,
		Tell: func(claims string) { c.changeMeta(0, func(m *gossip.Meta) { m.Addresses = claims }) },
	})
	c.addresses.Store(agent)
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

// closeAddresses gives up the virtual addresses, and has the others hear at once that this node goes.
func (c *cluster) closeAddresses() error {
	agent := c.addresses.Load()
	if agent == nil {
		return nil
	}
	err := agent.Close()
	if !c.withdrawn.Load() {
		c.goes()
	}
	return err
}

// viewAddresses gives the cluster as gossip sees it now.
func (c *cluster) viewAddresses() address.View {
	self, alive, left := string(c.self()), 1, 0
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
		v.Nodes = append(v.Nodes, addressNode(m.ID, &m.Meta, m.Alive))
	}
	v.Nodes = append(v.Nodes, addressNode(self, c.member.Load(), !c.withdrawn.Load()))
	v.Standing = address.StandingOf(c.knownNodes(), alive, left, alive > 1 && c.gossip.Load().Isolated())
	return v
}

func addressNode(id string, m *gossip.Meta, alive bool) address.Node {
	n := address.Node{ID: id, Name: m.Name, Alive: alive, Claims: address.DecodeClaims(m.Addresses)}
	switch {
	case !alive && m.Restarting:
		n.Fate = "has stopped"
	case !alive:
		n.Fate = "is dead"
	case m.Draining:
		n.Fate = "drains"
	case m.Refused:
		n.Fate = "is refused by the cluster"
	case m.Restarting:
		n.Fate = "stops"
	case !m.Ready:
		n.Fate = "is not ready"
	default:
		n.Ready = true
	}
	return n
}

// heldAddresses lists the virtual addresses that a node says it has.
func heldAddresses(m *gossip.Meta) (list []string) {
	for _, c := range address.DecodeClaims(m.Addresses) {
		if c.Holds && !c.Client {
			list = append(list, c.Addr.String())
		}
	}
	return list
}

// addressStatus tells who has which of the virtual addresses that the configuration names.
func (c *cluster) addressStatus() (list []control.VirtualAddress) {
	nodes := c.viewAddresses().Nodes
	for i := range c.resources.conf.Addresses {
		v := &c.resources.conf.Addresses[i]
		one := control.VirtualAddress{Address: v.Addr().String(), Nodes: []control.NodeName{}, Problem: c.addresses.Load().Problem(i)}
		if c.knownNodes() > 1 {
			one.Warning = address.GatewayWarning(v)
		}
		here, standby := false, false
		for _, n := range nodes {
			at := slices.IndexFunc(n.Claims, func(claim address.Claim) bool { return !claim.Client && claim.Addr == v.Addr() })
			if at < 0 || !n.Alive {
				continue
			}
			if n.Claims[at].Holds {
				one.Nodes = append(one.Nodes, control.NodeName{ID: n.ID, Name: n.Name})
			}
			self := n.ID == string(c.self())
			here, standby = here || self && n.Ready, standby || !self && n.Ready
		}
		one.NoStandby = here && !standby
		list = append(list, one)
	}
	return list
}

// addressProblem returns why this node cannot hold one of its virtual IPs, and otherwise "".
func (c *cluster) addressProblem() string {
	agent := c.addresses.Load()
	for i := 0; agent != nil && i < len(c.resources.conf.Addresses); i++ {
		if why := agent.Problem(i); why != "" {
			return fmt.Sprintf("it cannot hold virtual address %s: %s", c.resources.conf.Addresses[i].Addr(), why)
		}
	}
	return ""
}
