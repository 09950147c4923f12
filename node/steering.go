package node

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/steering"
	"github.com/weir-lb/weir/node/failover/vip"
)

// newSteering returns the feature that keeps connections alive while an address moves.
func (n *Node) newSteering(env *admin.Env, plane *dataPlane) *steering.Service {
	cfg := n.cfg
	openSteerer := func() (netif.Steerer, error) {
		if !n.opts.Host.IsSimulated() {
			return n.privsep.OpenSteerer(cfg)
		}
		if kernel, ok := vip.KernelOf(n.opts.Host).(interface{ OpenSteerer() netif.Steerer }); ok {
			return kernel.OpenSteerer(), nil
		}
		return nil, steering.ErrUnsupported
	}
	service := steering.New(env, n.cluster, plane.Balancer, steering.Options{
		Config:          cfg,
		OpenSteerer:     openSteerer,
		MarkListener:    n.privsep.MarkListener,
		HasOldProcesses: func() bool { return len(plane.replication.ReplicaPIDs()) > 0 },
		IsUpgrade:       n.oldProc != nil,
	})
	n.cluster.SetConnectionKeeper(service)
	n.steering.Store(service)
	return service
}

// withdrawSteering stops the feature, and leaves its plans to an old process that rolls the upgrade back.
func (n *Node) withdrawSteering() error {
	if n.oldProc.CanRollBack() {
		return n.steering.Load().HandOver()
	}
	n.steering.Load().Withdraw()
	return nil
}
