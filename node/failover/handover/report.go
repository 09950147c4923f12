package handover

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/placement"
)

// Report says which node has each address, and which others could take it now.
type Report struct {
	Standalone bool            `json:"standalone,omitempty"`
	Addresses  []AddressReport `json:"addresses"` // empty on a standalone node
}

// AddressReport describes one way in which clients reach the nodes.
type AddressReport struct {
	Kind    string   `json:"kind"`
	Address string   `json:"address,omitempty"` // of a virtual IP or a cloud address
	Holders []string `json:"holders"`
	// Next is the node that would get a virtual IP or a cloud address if its holder failed.
	Next  string       `json:"next,omitempty"`
	Nodes []NodeReport `json:"nodes"` // the holders first
}

// The values of AddressReport.Kind.
const (
	KindVirtualIP = "virtual_ip"
	KindCloud     = "cloud"
	KindBGP       = "bgp"
	KindDNS       = "dns"
	KindReadiness = "readiness" // the cluster has none of the others
)

// NodeReport describes a node's part in an address.
type NodeReport struct {
	Node string `json:"node"`
	Role string `json:"role"`
	// CanTake says whether the node could take the clients of the other holders. It is empty for the holder of a virtual IP, and for a
	// node that has all clients.
	CanTake string `json:"can_take,omitempty"`
	// Reason says why a holder has the address, and explains CanTake. It follows the node's name.
	Reason string    `json:"reason,omitempty"`
	Since  time.Time `json:"since,omitzero"` // when the holder acquired a virtual IP
}

// The values of NodeReport.Role.
const (
	RoleHolder  = "holder"
	RoleNext    = "next"
	RoleStandby = "standby"
)

// The values of NodeReport.CanTake.
const (
	CanTakeYes     = "yes"
	CanTakeNo      = "no"
	CanTakeUnknown = "unknown"
)

func (svc *Service) handleReport(r *admin.Request, _ admin.None) (Report, error) {
	report := Report{Standalone: svc.cluster.Config() == nil, Addresses: []AddressReport{}}
	if report.Standalone {
		return report, nil
	}
	nodes := svc.surveyCluster(r.Context())
	for _, a := range addressesOf(nodes) {
		report.Addresses = append(report.Addresses, reportAddress(a, nodes))
	}
	return report, nil
}

// surveyCluster returns all nodes, including this one, with the results of their probes.
func (svc *Service) surveyCluster(ctx context.Context) []placement.Node {
	v := svc.view()
	nodes := svc.askAll(ctx, append(slices.Clone(v.peers), v.self), offerRequest{ListsUses: true})
	if uses := mergeUses(nil, nodes); len(uses) > 0 && len(nodes) > 1 {
		probing := slices.DeleteFunc(slices.Clone(nodes), func(p placement.Node) bool { return p.Details == nil })
		nodes = slices.DeleteFunc(nodes, func(p placement.Node) bool { return p.Details != nil })
		nodes = append(nodes, svc.askAll(ctx, probing, offerRequest{Check: uses})...)
	}
	return sortedByName(append(nodes, svc.absentNodes(&v)...))
}

// addressesOf returns the addresses that any of nodes has, or could have.
func addressesOf(nodes []placement.Node) (list []placement.Address) {
	add := func(a placement.Address) {
		if !slices.ContainsFunc(list, func(known placement.Address) bool { return known.Kind == a.Kind && known.IP == a.IP }) {
			a.NeedsCheck = true
			list = append(list, a)
		}
	}
	for _, p := range nodes {
		if p.Details == nil {
			continue
		}
		for _, ip := range p.Details.VirtualIPs {
			add(placement.Address{Kind: placement.KindOfVirtualIP(ip.Cloud), IP: ip.Addr})
		}
		if p.Details.HasBGP {
			add(placement.Address{Kind: placement.ByBGP})
		}
	}
	for _, p := range nodes {
		for _, c := range p.Claims {
			if c.IsNodeOwnAddr {
				add(placement.Address{Kind: placement.ByDNS})
			} else if !slices.ContainsFunc(list, func(known placement.Address) bool { return known.IP == c.Addr }) {
				add(placement.Address{Kind: placement.ByARP, IP: c.Addr})
			}
		}
		if p.HasBGPSession {
			add(placement.Address{Kind: placement.ByBGP})
		}
	}
	if list == nil {
		add(placement.Address{Kind: placement.ByReadiness})
	}
	slices.SortFunc(list, placement.Address.Compare)
	return list
}

func reportAddress(a placement.Address, nodes []placement.Node) AddressReport {
	kinds := [...]string{
		placement.ByARP:       KindVirtualIP,
		placement.ByHook:      KindCloud,
		placement.ByBGP:       KindBGP,
		placement.ByDNS:       KindDNS,
		placement.ByReadiness: KindReadiness,
	}
	r := AddressReport{Kind: kinds[a.Kind], Holders: []string{}}
	holders := slices.DeleteFunc(slices.Clone(nodes), func(p placement.Node) bool { return !a.IsHeldBy(p) })
	others := slices.DeleteFunc(slices.Clone(nodes), a.IsHeldBy)
	var next placement.Node
	if a.IsVirtualIP() {
		r.Address = a.IP.String()
		if p, exists := a.NextHolder(others); exists && (a.Kind != placement.ByHook || p.HasMajority) {
			next = p
			r.Next = p.DisplayName()
		}
	}
	for i, p := range holders {
		r.Holders = append(r.Holders, p.DisplayName())
		r.Nodes = append(r.Nodes, reportHolder(a, p, slices.Delete(slices.Clone(holders), i, i+1), others))
	}
	for _, p := range others {
		n := reportSuccessor(a, p, holders)
		if p.ID == next.ID {
			n.Role = RoleNext
		}
		r.Nodes = append(r.Nodes, n)
	}
	return r
}

// reportHolder explains why p has the address, beside otherHolders and in place of standbys.
func reportHolder(a placement.Address, p placement.Node, otherHolders, standbys []placement.Node) NodeReport {
	n := NodeReport{Node: p.DisplayName()}
	if !a.IsVirtualIP() && len(otherHolders) > 0 {
		n = reportSuccessor(a, p, otherHolders)
	}
	n.Role = RoleHolder
	switch {
	case a.Kind == placement.ByBGP:
		n.Reason = joinReasons("is ready and announces the routes", n.Reason)
	case !a.IsVirtualIP():
		n.Reason = joinReasons("is ready", n.Reason)
	default:
		ip, _ := p.Details.VirtualIP(a.IP)
		n.Since = ip.HoldsSince
		n.Reason = joinReasons(placementReason(a, p, standbys), acquireReason(p, ip))
	}
	return n
}

// placementReason returns the rule that keeps a virtual IP on its holder.
func placementReason(a placement.Address, holder placement.Node, standbys []placement.Node) string {
	claim, _ := holder.Claim(a.IP)
	switch {
	case !holder.Ready:
		return holder.DescribeNotReady() + ", and has not handed it over yet"
	case claim.NodeIsPreferred:
		return "is preferred (prefer=" + holder.Name + ")"
	case !slices.ContainsFunc(standbys, placement.Node.IsReady):
		return "is the only ready node"
	case !slices.ContainsFunc(standbys, func(p placement.Node) bool { return a.Obstacle(p) == "" }):
		return "is the only node that can hold it"
	}
	return "keeps it while it is ready"
}

func acquireReason(holder placement.Node, ip placement.VirtualIPDetails) string {
	switch {
	case holder.IsSilent:
		return "does not respond"
	case ip.AcquireReason == "":
		return ""
	}
	return "acquired it because " + ip.AcquireReason
}

// reportSuccessor says whether p could take the clients of holders.
func reportSuccessor(a placement.Address, p placement.Node, holders []placement.Node) NodeReport {
	isChecked := func(holder placement.Node) bool { return holder.Details != nil }
	p.Findings = slices.DeleteFunc(slices.Clone(p.Findings), func(f placement.Finding) bool {
		return !slices.ContainsFunc(holders, func(holder placement.Node) bool { return isChecked(holder) && !hasFailure(holder.Findings, f) })
	})
	s := a.Assess(p)
	if s.Fitness == placement.Fit && len(holders) > 0 && !slices.ContainsFunc(holders, isChecked) {
		s.Fitness = placement.Untested
		s.Reason = "cannot check the upstreams, because " + holders[0].DisplayName() + " does not report which it uses"
	}
	n := NodeReport{Node: p.DisplayName(), Role: RoleStandby, CanTake: CanTakeUnknown, Reason: s.Reason}
	if s.Fitness == placement.Fit {
		n.CanTake = CanTakeYes
	} else if !s.IsAcceptable() {
		n.CanTake = CanTakeNo
	}
	if a.IsVirtualIP() && s.IsAcceptable() {
		n.Reason = joinReasons(n.Reason, a.WaitReason(p))
	}
	return n
}

func joinReasons(reasons ...string) string {
	return strings.Join(slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" }), "; ")
}
