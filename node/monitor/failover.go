package monitor

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/failover"
)

// The types of Status belong to the exported API of this package, so those of package failover are converted to them.

// VirtualIP is a virtual IP and the nodes that hold it: exactly one, except while it moves.
type VirtualIP struct {
	Address string           `json:"address"`
	Nodes   []admin.NodeName `json:"nodes"`
	// Problem is why this node cannot hold the address, and Warning a risk in this node's setup for it.
	Problem string `json:"problem,omitempty"`
	Warning string `json:"warning,omitempty"`
	// NoStandby is set if no other ready node could take over the virtual IP from this one.
	NoStandby bool `json:"no_standby,omitempty"`
	// Hook is nil if the virtual IP has no "run=" program.
	Hook *HookStatus `json:"hook,omitempty"`
}

// HookStatus describes the runs of a virtual IP's "run=" program on this node.
type HookStatus failover.HookStatus

// BGPStatus describes the BGP sessions of one node.
type BGPStatus failover.BGPStatus

// Announces reports whether some neighbor has a route to the node. s may be nil.
func (s *BGPStatus) Announces() bool { return (*failover.BGPStatus)(s).Announces() }

func (svc *Service) vipStatus() (list []VirtualIP) {
	for _, ip := range svc.opts.Failover.VirtualIPs() {
		list = append(list, VirtualIP{
			Address:   ip.Address,
			Nodes:     ip.Nodes,
			Problem:   ip.Problem,
			Warning:   ip.Warning,
			NoStandby: ip.NoStandby,
			Hook:      (*HookStatus)(ip.Hook),
		})
	}
	return list
}

// failoverProblems returns the problems of the virtual IPs and BGP sessions in a status.
func failoverProblems(status *Status) []admin.Problem {
	var list []failover.VirtualIP
	if status.Cluster != nil {
		for _, ip := range status.Cluster.VirtualIPs {
			list = append(list, failover.VirtualIP{
				Address:   ip.Address,
				Nodes:     ip.Nodes,
				Problem:   ip.Problem,
				Warning:   ip.Warning,
				NoStandby: ip.NoStandby,
				Hook:      (*failover.HookStatus)(ip.Hook),
			})
		}
	}
	return failover.ProblemsOf(status.Node, list, (*failover.BGPStatus)(status.BGP))
}
