package handover

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/reach"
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
		report.Addresses = append(report.Addresses, a.report(nodes))
	}
	return report, nil
}

// surveyCluster returns all nodes, including this one, with the results of their probes.
func (svc *Service) surveyCluster(ctx context.Context) []peer {
	v := svc.view()
	nodes := svc.askAll(ctx, append(slices.Clone(v.peers), peer{Node: v.self, isSelf: true}), offerRequest{ListsUses: true})
	if uses := mergeUses(nil, nodes); len(uses) > 0 && len(nodes) > 1 {
		probing := slices.DeleteFunc(slices.Clone(nodes), func(p peer) bool { return p.details == nil })
		nodes = slices.DeleteFunc(nodes, func(p peer) bool { return p.details != nil })
		nodes = append(nodes, svc.askAll(ctx, probing, offerRequest{Check: uses})...)
	}
	return sortedByName(append(nodes, svc.absentNodes(&v)...))
}

// addressesOf returns the addresses that any of nodes has, or could have.
func addressesOf(nodes []peer) (list []address) {
	add := func(a address) {
		if !slices.ContainsFunc(list, func(known address) bool { return known.kind == a.kind && known.ip == a.ip }) {
			a.needsCheck = true
			list = append(list, a)
		}
	}
	for _, p := range nodes {
		if p.details == nil {
			continue
		}
		for _, ip := range p.details.VirtualIPs {
			add(address{kind: kindOfVirtualIP(ip.Cloud), ip: ip.Addr})
		}
		if p.details.HasBGP {
			add(address{kind: byBGP})
		}
	}
	for _, p := range nodes {
		for _, c := range p.Claims {
			if c.IsNodeOwnAddr {
				add(address{kind: byDNS})
			} else if !slices.ContainsFunc(list, func(known address) bool { return known.ip == c.Addr }) {
				add(address{kind: byARP, ip: c.Addr})
			}
		}
		if p.announces {
			add(address{kind: byBGP})
		}
	}
	if list == nil {
		add(address{kind: byReadiness})
	}
	slices.SortFunc(list, address.compare)
	return list
}

func (a address) isHeldBy(p peer) bool {
	if !a.isVirtualIP() {
		return a.isServedBy(p)
	}
	claim, _ := p.Claim(a.ip)
	return p.Alive && claim.Held
}

func (a address) report(nodes []peer) AddressReport {
	kinds := [...]string{byARP: KindVirtualIP, byHook: KindCloud, byBGP: KindBGP, byDNS: KindDNS, byReadiness: KindReadiness}
	r := AddressReport{Kind: kinds[a.kind], Holders: []string{}}
	holders := slices.DeleteFunc(slices.Clone(nodes), func(p peer) bool { return !a.isHeldBy(p) })
	others := slices.DeleteFunc(slices.Clone(nodes), a.isHeldBy)
	var next peer
	if a.isVirtualIP() {
		r.Address = a.ip.String()
		if p, exists := a.nextHolder(others); exists && (a.kind != byHook || p.hasMajority) {
			next = p
			r.Next = p.name()
		}
	}
	for i, p := range holders {
		r.Holders = append(r.Holders, p.name())
		r.Nodes = append(r.Nodes, a.reportHolder(p, slices.Delete(slices.Clone(holders), i, i+1), others))
	}
	for _, p := range others {
		n := a.reportSuccessor(p, holders)
		if p.ID == next.ID {
			n.Role = RoleNext
		}
		r.Nodes = append(r.Nodes, n)
	}
	return r
}

// reportHolder explains why p has the address, beside otherHolders and in place of standbys.
func (a address) reportHolder(p peer, otherHolders, standbys []peer) NodeReport {
	n := NodeReport{Node: p.name()}
	if !a.isVirtualIP() && len(otherHolders) > 0 {
		n = a.reportSuccessor(p, otherHolders)
	}
	n.Role = RoleHolder
	switch {
	case a.kind == byBGP:
		n.Reason = joinReasons("is ready and announces the routes", n.Reason)
	case !a.isVirtualIP():
		n.Reason = joinReasons("is ready", n.Reason)
	default:
		ip, _ := p.details.virtualIP(a.ip)
		n.Since = ip.HoldsSince
		n.Reason = joinReasons(a.placementReason(p, standbys), acquireReason(p, ip))
	}
	return n
}

// placementReason returns the rule that keeps a virtual IP on its holder.
func (a address) placementReason(holder peer, standbys []peer) string {
	claim, _ := holder.Claim(a.ip)
	switch {
	case !holder.Ready:
		return holder.notReadyReason() + ", and has not handed it over yet"
	case claim.NodeIsPreferred:
		return "is preferred (prefer=" + holder.Name + ")"
	case !slices.ContainsFunc(standbys, peer.isReady):
		return "is the only ready node"
	case !slices.ContainsFunc(standbys, func(p peer) bool { return a.obstacle(p) == "" }):
		return "is the only node that can hold it"
	}
	return "keeps it while it is ready"
}

func acquireReason(holder peer, ip ipDetails) string {
	switch {
	case holder.isSilent:
		return "does not respond"
	case ip.AcquireReason == "":
		return ""
	}
	return "acquired it because " + ip.AcquireReason
}

// reportSuccessor says whether p could take the clients of holders.
func (a address) reportSuccessor(p peer, holders []peer) NodeReport {
	isChecked := func(holder peer) bool { return holder.details != nil }
	p.findings = slices.DeleteFunc(slices.Clone(p.findings), func(f reach.Finding) bool {
		return !slices.ContainsFunc(holders, func(holder peer) bool { return isChecked(holder) && !hasFailure(holder.findings, f) })
	})
	s := a.assess(p)
	if s.fitness == fit && len(holders) > 0 && !slices.ContainsFunc(holders, isChecked) {
		s = assessment{untested, "cannot check the upstreams, because " + holders[0].name() + " does not report which it uses"}
	}
	n := NodeReport{Node: p.name(), Role: RoleStandby, CanTake: CanTakeUnknown, Reason: s.reason}
	if s.fitness == fit {
		n.CanTake = CanTakeYes
	} else if !s.isAcceptable() {
		n.CanTake = CanTakeNo
	}
	if a.isVirtualIP() && s.isAcceptable() {
		n.Reason = joinReasons(n.Reason, a.waitReason(p))
	}
	return n
}

func joinReasons(reasons ...string) string {
	return strings.Join(slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" }), "; ")
}
