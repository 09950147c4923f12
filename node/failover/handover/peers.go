package handover

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/transport"
)

const (
	offerTimeout = time.Second
	// checkTimeout applies to an offer for which the node probes upstreams.
	checkTimeout = offerTimeout + 2*time.Second
	// offerBatchSize is how many nodes collectOffers asks at once. The first ones usually suffice.
	offerBatchSize = 4
)

func sortedByName(peers []placement.Node) []placement.Node {
	return slices.SortedFunc(slices.Values(peers), func(a, b placement.Node) int { return cmp.Compare(a.DisplayName(), b.DisplayName()) })
}

// view is the cluster according to gossip.
type view struct {
	self         placement.Node
	peers        []placement.Node // the other live nodes
	isFlapping   bool
	hasMajority  bool
	hasAddresses bool                // some node has virtual IPs, BGP or DNS
	addresses    []placement.Address // that this node serves, or stands by for
}

func (svc *Service) view() view {
	now := svc.failover.View()
	v := view{self: now.Self, hasMajority: now.HasMajority, isFlapping: now.Decision.State == readiness.Flapping}
	v.hasAddresses = len(svc.cluster.Config().Addresses) > 0 || svc.failover.BGP() != nil || v.self.IsInDNS()
	for _, n := range now.Others {
		if n.Alive {
			n.HasMajority = v.hasMajority
			v.peers = append(v.peers, n)
			v.hasAddresses = v.hasAddresses || len(n.Claims) > 0 || n.HasBGPSession
		}
	}
	meta := svc.cluster.SelfGossipMeta()
	if meta.Refused { // it has given up its addresses for good
		return v
	}
	for i, status := range svc.failover.VIPStatus() {
		v.addVirtualIP(&svc.cluster.Config().Addresses[i], status.HasGateway, now.Others)
	}
	if v.isFlapping { // other nodes rely on it only for virtual IPs
		return v
	}
	if announces := svc.failover.BGP().Announces(); announces || meta.HasBGPSession {
		v.addresses = append(v.addresses, placement.Address{Kind: placement.ByBGP, IsHere: announces})
	}
	if v.self.IsInDNS() {
		v.addresses = append(v.addresses, placement.Address{Kind: placement.ByDNS, IsHere: v.self.Ready})
	}
	return v
}

// absentNodes returns the members that are not alive in v.
func (svc *Service) absentNodes(v *view) (list []placement.Node) {
	for _, n := range svc.env.ServingNodes() {
		if _, isAlive := placement.FindNode(v.peers, n.ID); isAlive || n.Self {
			continue
		}
		absent := placement.Node{ID: n.ID, Name: n.Name, NotReadyReason: "is unreachable"}
		if n.Stopped {
			absent.NotReadyReason = "has stopped"
		}
		list = append(list, absent)
	}
	return list
}

// addVirtualIP adds an address, unless this node neither holds it nor could acquire it. others includes the nodes that are not alive.
func (v *view) addVirtualIP(ip *config.VirtualIP, hasGateway bool, others []placement.Node) {
	claim, canHold := v.self.Claim(ip.Addr())
	a := placement.Address{Kind: placement.KindOfVirtualIP(ip.Cloud), IP: ip.Addr(), IsHere: claim.Held}
	mayAcquire := v.hasMajority || (a.Kind == placement.ByARP && hasGateway)
	// A provider keeps pointing at a node that has restarted, which cannot find that out without a majority.
	mayHold := ip.Cloud && !slices.ContainsFunc(others, func(n placement.Node) bool {
		theirs, _ := n.Claim(a.IP)
		return theirs.Held
	})
	if claim.Held || (canHold && (mayAcquire || mayHold)) {
		v.addresses = append(v.addresses, a)
	}
}

// matchFunc reports whether a node suits an address.
type matchFunc func(placement.Address, placement.Node) bool

// findUnmatched returns an address for which no peer matches, or nil.
func (v *view) findUnmatched(peers []placement.Node, matches matchFunc) *placement.Address {
	for _, a := range v.addresses {
		if !slices.ContainsFunc(peers, func(p placement.Node) bool { return matches(a, p) }) {
			return &a
		}
	}
	return nil
}

// collectOffers asks peers until each address has one that matches. It starts with those that match according to gossip.
func (svc *Service) collectOffers(ctx context.Context, v *view, matches matchFunc) (responded []placement.Node) {
	var likely, unlikely []placement.Node
	for _, p := range slices.Backward(v.peers) { // by descending ID, because those nodes stay if all are drained
		if slices.ContainsFunc(v.addresses, func(a placement.Address) bool { return matches(a, p) }) {
			likely = append(likely, p)
		} else {
			unlikely = append(unlikely, p)
		}
	}
	for batch := range slices.Chunk(append(likely, unlikely...), offerBatchSize) {
		if v.findUnmatched(responded, matches) == nil {
			break
		}
		asked := svc.askAll(ctx, batch, offerRequest{})
		responded = append(responded, slices.DeleteFunc(asked, func(p placement.Node) bool { return p.IsSilent })...)
	}
	return responded
}

// askAll sends all peers the same request. It returns them as they describe themselves, or as silent.
func (svc *Service) askAll(ctx context.Context, peers []placement.Node, request offerRequest) []placement.Node {
	timeout := offerTimeout
	if len(request.Check) > 0 {
		timeout = checkTimeout
	}
	return svc.askEach(ctx, timeout, peers, func(placement.Node) offerRequest { return request })
}

func (svc *Service) askEach(
	ctx context.Context, timeout time.Duration, peers []placement.Node, requestFor func(placement.Node) offerRequest,
) (list []placement.Node) {
	fetch := func(ctx context.Context, p placement.Node) (placement.Node, error) {
		return svc.fetchOffer(ctx, p, requestFor(p))
	}
	for i, response := range transport.QueryAllWithin(ctx, timeout, peers, fetch) {
		p := response.Value
		if response.Err != nil {
			p = peers[i]
			p.IsSilent = true
			p.Details = nil
		}
		list = append(list, p)
	}
	return list
}

func (svc *Service) callOffer(ctx context.Context, p placement.Node, request offerRequest) (o offer, _ error) {
	if p.IsSelf {
		return svc.ownOffer(ctx, request), nil
	}
	body, err := json.Marshal(request)
	if err == nil {
		err = svc.env.CallNode(ctx, admin.Node{NodeName: admin.NodeName{ID: p.ID, Name: p.Name}}, rpcOffer, body, &o)
	}
	return o, err
}

// fetchOffer returns p as it describes itself now.
func (svc *Service) fetchOffer(ctx context.Context, p placement.Node, request offerRequest) (placement.Node, error) {
	o, err := svc.callOffer(ctx, p, request)
	if err != nil {
		return p, err
	}
	p.Details = &o.Details
	p.IsFlapping = o.Details.Flapping
	p.NotReadyReason = o.Details.NotReadyReason
	p.HasMajority = o.Details.HasMajority
	p.Findings = o.Details.Findings
	p.Ready = o.Ready
	p.Claims = placement.DecodeClaims(string(o.Claims))
	p.HasBGPSession = o.Announces
	p.IsAsking = o.Asking
	return p, nil
}
