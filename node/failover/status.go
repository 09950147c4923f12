package failover

import (
	"slices"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/bgp"
)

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

	hasCandidate bool // some ready node can hold it
}

// HookStatus describes the runs of a virtual IP's "run=" program on this node.
type HookStatus struct {
	Problem  string `json:"problem,omitempty"` // how the last run has failed, with its output
	Failures uint64 `json:"failures"`
}

// VirtualIPs returns the virtual IPs in this node's configuration.
func (s *Service) VirtualIPs() (list []VirtualIP) {
	if s.cluster.Config() == nil {
		return nil
	}
	for _, v := range s.VIPStatus() {
		status := VirtualIP{Address: v.Address, Nodes: []admin.NodeName{}, Problem: v.Problem, Warning: v.Warning, NoStandby: v.NoFailoverNode}
		status.hasCandidate = v.HasCandidate
		if v.HasHook {
			status.Hook = &HookStatus{Problem: v.HookProblem, Failures: v.HookFailures}
		}
		for _, n := range v.Holders {
			status.Nodes = append(status.Nodes, admin.NodeName{ID: n.ID, Name: n.Name})
		}
		list = append(list, status)
	}
	return list
}

// BGPStatus describes the BGP sessions of one node.
type BGPStatus struct {
	Sessions []bgp.SessionStatus `json:"sessions"`
	// AddressProblems says why the node cannot receive packets for some of its addresses, and so does not announce them.
	AddressProblems []string `json:"address_problems,omitempty"`
	// NoOtherAnnouncer is set if no other ready node has a session.
	NoOtherAnnouncer bool `json:"no_other_announcer,omitempty"`
}

// Announces reports whether some neighbor has a route to the node. s may be nil.
func (s *BGPStatus) Announces() bool {
	return s != nil && slices.ContainsFunc(s.Sessions, func(session bgp.SessionStatus) bool { return len(session.Announced) > 0 })
}

// BGP returns the status of this node's sessions, or nil if it has no bgp block.
func (s *Service) BGP() *BGPStatus {
	if s.opts.Speaker == nil {
		return nil
	}
	return &BGPStatus{
		Sessions:         s.opts.Speaker.Status(),
		AddressProblems:  s.opts.Speaker.AddressProblems(),
		NoOtherAnnouncer: !s.otherNodeAnnounces(),
	}
}

// otherNodeAnnounces reports whether another node is ready and has a BGP session.
func (s *Service) otherNodeAnnounces() bool {
	return slices.ContainsFunc(s.cluster.Members(), func(m gossip.Member) bool {
		return m.ID != string(s.cluster.SelfID()) && m.Alive && m.Ready && m.HasBGPSession
	})
}
