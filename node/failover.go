package node

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/steering"
	"github.com/weir-lb/weir/node/failover/vip"
)

// setUpFailover connects failover to the cluster, which must not be open yet, and to the balancer.
func (n *Node) setUpFailover(env *admin.Env, plane *dataPlane) {
	hasSharedConfig := n.cfg.Shared != nil
	n.failover = failover.New(env, failover.Options{
		Cluster:       n.cluster,
		Balancer:      plane.Balancer,
		Steering:      n.steeringOptions(plane),
		Speaker:       n.speaker,
		Loopback:      n.loopback,
		InheritedVIPs: n.oldProcessVIPs,
		OpenVIPHolder: n.openVIPHolder,
		BindDNSSocket: n.privsep.Bind,
		HasOtherSites: func() bool { return hasSharedConfig && n.syncer.HasOtherSites() },
	})
	n.cluster.SetFailover(n.failover)
	n.syncer.ReportPortsListen = n.failover.ReportPortsListen
	plane.failover = n.failover
}

func (n *Node) steeringOptions(plane *dataPlane) steering.Options {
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
	return steering.Options{
		Config:          cfg,
		OpenSteerer:     openSteerer,
		MarkListener:    n.privsep.MarkListener,
		HasOldProcesses: func() bool { return len(plane.replication.ReplicaPIDs()) > 0 },
		IsUpgrade:       n.oldProc != nil,
	}
}

// withdrawSteering stops the steering, and leaves its plans to an old process that rolls the upgrade back.
func (n *Node) withdrawSteering() error {
	if n.oldProc.CanRollBack() {
		return n.failover.Steering().HandOver()
	}
	n.failover.Steering().Withdraw()
	return nil
}
