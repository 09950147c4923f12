package cluster

import (
	"time"

	"github.com/weir-lb/weir/gossip"
)

// Failover is the part of a node that decides whether it takes traffic, and moves its addresses. Package failover implements it. Only a
// clustered node calls these methods.
type Failover interface {
	// Prepare is called before gossip opens. It returns the first value of gossip.NodeMeta.Addresses.
	Prepare() (addresses string, err error)
	// Start is called once Raft and gossip are open.
	Start() error
	// Stop undoes Prepare and Start, before anything else closes. If it gives up addresses, it then calls announceStop.
	Stop(announceStop func()) error

	// Describe sets its fields of this node's gossip metadata. Like the next three methods, it must not block.
	Describe(*gossip.NodeMeta)
	// OnMembers is called after the Observer has got new members.
	OnMembers()
	// OnViewChange is called when this node's metadata, the voters or the roster have changed.
	OnViewChange()
	// OnRecords receives the gossip records that have changed.
	OnRecords([]gossip.Record)

	// Refresh is called when the cluster has begun or ceased to reject this node.
	Refresh()
	// AddressProblem returns why this node cannot hold one of its addresses, or "".
	AddressProblem() string
}

// SetFailover must be called before Open, unless the node is standalone.
func (c *Cluster) SetFailover(f Failover) { c.failover = f }

// startFailover starts the last component, and so the first that Close stops.
func (c *Cluster) startFailover() error {
	c.onStop("stop failover", func() error {
		return c.failover.Stop(func() {
			if !c.gossipStopped.Load() {
				c.announceStop()
			}
		})
	})
	return c.failover.Start()
}

// MarkPortsOpened records that this node's client ports are open.
func (c *Cluster) MarkPortsOpened() { c.portsOpenedAt.CompareAndSwap(nil, new(time.Now())) }

// HasOpenedPorts reports whether MarkPortsOpened was called. Until then, this node has no clients and may have no configuration.
func (c *Cluster) HasOpenedPorts() bool { return c.portsOpenedAt.Load() != nil }

// PortsOpenedAt returns when MarkPortsOpened was first called, or nil.
func (c *Cluster) PortsOpenedAt() *time.Time { return c.portsOpenedAt.Load() }
