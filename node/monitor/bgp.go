package monitor

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bgp"
)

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

// BGPSessionList lists the BGP sessions of all nodes.
type BGPSessionList struct {
	admin.Coverage
	Sessions []NodeBGPSession `json:"sessions"`
}

// NodeBGPSession is a BGP session with the name of its node.
type NodeBGPSession struct {
	Node string `json:"node"`
	bgp.SessionStatus
}

// bgpStatus returns nil if the node has no bgp block.
func (svc *Service) bgpStatus() *BGPStatus {
	if svc.opts.Speaker == nil {
		return nil
	}
	return &BGPStatus{
		Sessions:         svc.opts.Speaker.Status(),
		AddressProblems:  svc.opts.Speaker.AddressProblems(),
		NoOtherAnnouncer: !svc.env.Cluster.OtherNodeAnnounces(),
	}
}

func (svc *Service) handleBGPSessions(r *admin.Request, _ admin.None) (BGPSessionList, error) {
	byNode, coverage := svc.bgpQuery.All(r.Context(), svc.env.Nodes(), admin.None{})
	list := BGPSessionList{Coverage: coverage, Sessions: []NodeBGPSession{}}
	for i, sessions := range byNode {
		for _, s := range sessions {
			list.Sessions = append(list.Sessions, NodeBGPSession{Node: coverage.Nodes[i], SessionStatus: s})
		}
	}
	return list, nil
}

// checkBGP reports the failed sessions and the unusable addresses. They are critical if they leave the routers without any route.
func (o *nodeHealthSnapshot) checkBGP(status *BGPStatus) {
	name, subject := o.selfName()
	first := len(o.findings)
	for _, s := range status.Sessions {
		if !s.IsEstablished() && s.LastError != nil {
			o.addFinding(KindBGPSessionDown, name, fmt.Sprintf("%s has no BGP session with %s", subject, s.Neighbor), s.LastError.Text, s.Neighbor)
		}
	}
	if len(status.AddressProblems) > 0 {
		o.addFinding(KindBGPAddressUnavailable, name, subject+" cannot announce all of its addresses", status.AddressProblems[0])
	}
	if status.NoOtherAnnouncer && !status.Announces() {
		for i := first; i < len(o.findings); i++ {
			o.findings[i].Severity = admin.Critical
		}
	}
}
