package failover

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/vip"
)

// The kinds of problems and notices.
const (
	KindVIPUnassigned   = "virtual_ip_unassigned"
	KindVIPConflict     = "virtual_ip_conflict"
	KindCannotHoldVIP   = "virtual_ip_unavailable"
	KindVIPSetupWarning = "virtual_ip_risk"
	KindVIPHookFailed   = "virtual_ip_hook_failed"

	KindBGPSessionDown        = "bgp_session_down"
	KindBGPAddressUnavailable = "bgp_address_unavailable"
)

// handoverTime is how long an address that moves may seem to have no holder or two, because gossip is not atomic.
const handoverTime = 5 * time.Second

var problemKinds = admin.ProblemKinds{
	KindVIPUnassigned: {
		Severity:  admin.Critical,
		Component: "cluster",
		Action:    "if this node is cut off or rejected, ask another; otherwise check the error logs for why no node acquires the virtual IP",
	},
	KindVIPConflict: {
		Severity:  admin.Critical,
		Component: "cluster",
		Action:    "check the network between the nodes that hold the virtual IP",
	},
	KindCannotHoldVIP: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "check the node's network interface and error log",
	},
	KindVIPSetupWarning: {
		Severity:  admin.Notice,
		Component: "cluster",
		Action:    `set gateway= in the "address" directive, or with mode=cloud add a third node`,
	},
	KindVIPHookFailed: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `run the "run=" program by hand on the node, and check its credentials`,
	},
	KindBGPSessionDown: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `compare the node's "bgp" block with the router's configuration, and check the router's log`,
	},
	KindBGPAddressUnavailable: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "check the node's privileges and its privileged process",
	},
}

// Problems implements admin.Feature.
func (s *Service) Problems() []admin.Problem {
	node := ""
	if conf := s.cluster.Config(); conf != nil {
		node = conf.Node
	}
	return problemsOf(node, s.VirtualIPs(), s.BGP())
}

// problemsOf returns the problems in the status of a node, whose name is empty if it is standalone. routing may be nil.
func problemsOf(node string, virtualIPs []VirtualIP, routing *BGPStatus) (list []admin.Problem) {
	subject := "node " + node
	if node == "" {
		node = admin.StandaloneNodeName
		subject = "this node"
	}
	for _, ip := range virtualIPs {
		list = append(list, ip.problems(node, subject)...)
	}
	if routing != nil {
		list = append(list, routing.problems(node, subject)...)
	}
	return list
}

// problems returns the problems that a node observes. subject is how their texts refer to it.
func (ip VirtualIP) problems(node, subject string) (list []admin.Problem) {
	switch {
	case len(ip.Nodes) == 0:
		text := fmt.Sprintf("virtual IP %s is not assigned to any node", ip.Address)
		p := problemKinds.New(KindVIPUnassigned, ip.Address, text, "no reachable node holds it")
		if ip.hasCandidate {
			p.MinDuration = handoverTime
		}
		list = append(list, p)
	case len(ip.Nodes) > 1:
		text := fmt.Sprintf("virtual IP %s is assigned to several nodes", ip.Address)
		p := problemKinds.New(KindVIPConflict, ip.Address, text, admin.JoinNames(ip.Nodes)+" hold it")
		p.MinDuration = handoverTime
		list = append(list, p)
	}
	if ip.Problem != "" {
		text := fmt.Sprintf("%s cannot hold virtual IP %s", subject, ip.Address)
		p := problemKinds.New(KindCannotHoldVIP, node, text, ip.Problem, ip.Address)
		if vip.IsUsedByOtherHost(ip.Problem) {
			p.Action = "find that host: it may run keepalived, or be a node that this one cannot reach; this node takes the address once it is free"
		}
		list = append(list, p)
	}
	if ip.Hook != nil && ip.Hook.Problem != "" {
		text := fmt.Sprintf("the hook of virtual IP %s has failed on %s", ip.Address, subject)
		list = append(list, problemKinds.New(KindVIPHookFailed, node, text, ip.Hook.Problem, ip.Address))
	}
	if ip.Warning != "" {
		list = append(list, problemKinds.New(KindVIPSetupWarning, ip.Address, "virtual IP "+ip.Address, ip.Warning))
	}
	return list
}

// problems returns the failed sessions and the unusable addresses. They are critical if they leave the routers without any route.
func (s *BGPStatus) problems(node, subject string) (list []admin.Problem) {
	for _, session := range s.Sessions {
		if !session.IsEstablished() && session.LastError != nil {
			text := fmt.Sprintf("%s has no BGP session with %s", subject, session.Neighbor)
			list = append(list, problemKinds.New(KindBGPSessionDown, node, text, session.LastError.Text, session.Neighbor))
		}
	}
	if len(s.AddressProblems) > 0 {
		text := subject + " cannot announce all of its addresses"
		list = append(list, problemKinds.New(KindBGPAddressUnavailable, node, text, s.AddressProblems[0]))
	}
	if s.NoOtherAnnouncer && !s.Announces() {
		for i := range list {
			list[i].Severity = admin.Critical
		}
	}
	return list
}
