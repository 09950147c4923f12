package handover

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
	"github.com/weir-lb/weir/node/transport"
)

const (
	offerTimeout = time.Second
	// checkTimeout applies to an offer for which the node probes upstreams.
	checkTimeout = offerTimeout + 2*time.Second
	// offerBatchSize is how many nodes collectOffers asks at once. The first ones usually suffice.
	offerBatchSize = 4
)

// peer is a node, as gossip or its offer describes it.
type peer struct {
	vip.Node
	announces   bool
	hasMajority bool
	isFlapping  bool // it has recovered, and becomes ready at once if no other node is
	isAsking    bool
	isSelf      bool
	isSilent    bool            // it has not responded
	details     *offerDetails   // nil unless it has responded
	findings    []reach.Finding // the upstreams that it does not reach
}

func (p peer) isReady() bool { return p.Ready }
func (p peer) name() string  { return cmp.Or(p.Name, p.ID) }

func sortedByName(peers []peer) []peer {
	return slices.SortedFunc(slices.Values(peers), func(a, b peer) int { return cmp.Compare(a.name(), b.name()) })
}

type addressKind int

const (
	byARP addressKind = iota
	byHook
	byBGP
	byDNS
	byReadiness // an external load balancer, if any
)

func kindOfVirtualIP(isCloud bool) addressKind {
	if isCloud {
		return byHook
	}
	return byARP
}

// address is one way in which the cluster directs clients to this node.
type address struct {
	kind   addressKind
	ip     netip.Addr // of a virtual IP
	isHere bool       // this node holds or announces it
	// needsCheck is set if clients would move, so that their next node must reach the upstreams.
	needsCheck bool
}

func (a address) isVirtualIP() bool { return a.kind == byARP || a.kind == byHook }

func (a address) compare(other address) int {
	return cmp.Or(cmp.Compare(a.kind, other.kind), a.ip.Compare(other.ip))
}

func (a address) String() string {
	switch a.kind {
	case byBGP:
		return "the BGP routes"
	case byDNS:
		return "the DNS answers"
	case byReadiness:
		return "the clients"
	}
	return "virtual IP " + a.ip.String()
}

func (a address) isServedBy(p peer) bool {
	switch a.kind {
	case byBGP:
		return p.Ready && p.announces
	case byDNS:
		return p.Ready && isInDNS(p.Node)
	case byReadiness:
		return p.Ready
	}
	claim, _ := p.Claim(a.ip)
	return p.Ready && claim.Held
}

func isInDNS(n vip.Node) bool {
	return slices.ContainsFunc(n.Claims, func(c vip.VIPClaim) bool { return c.IsNodeOwnAddr })
}

// view is the cluster according to gossip.
type view struct {
	self         vip.Node
	peers        []peer // the other live nodes
	isFlapping   bool
	hasMajority  bool
	hasAddresses bool      // some node has virtual IPs, BGP or DNS
	addresses    []address // that this node serves, or stands by for
}

func (svc *Service) view() view {
	now := svc.failover.View()
	v := view{self: now.Self, hasMajority: now.HasMajority, isFlapping: now.Decision.State == readiness.Flapping}
	v.hasAddresses = len(svc.cluster.Config().Addresses) > 0 || svc.failover.BGP() != nil || isInDNS(v.self)
	for _, n := range now.Others {
		if m, _ := svc.cluster.Member(n.ID); m.Alive {
			isFlapping := n.NotReadyReason == capability.Flapping.Reason()
			v.peers = append(v.peers, peer{Node: n, announces: m.HasBGPSession, hasMajority: v.hasMajority, isFlapping: isFlapping})
			v.hasAddresses = v.hasAddresses || len(n.Claims) > 0 || m.HasBGPSession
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
		v.addresses = append(v.addresses, address{kind: byBGP, isHere: announces})
	}
	if isInDNS(v.self) {
		v.addresses = append(v.addresses, address{kind: byDNS, isHere: v.self.Ready})
	}
	return v
}

// absentNodes returns the members that are not alive in v.
func (svc *Service) absentNodes(v *view) (list []peer) {
	for _, n := range svc.env.ServingNodes() {
		if _, isAlive := findPeer(v.peers, n.ID); isAlive || n.Self {
			continue
		}
		absent := vip.Node{ID: n.ID, Name: n.Name, NotReadyReason: "is unreachable"}
		if n.Stopped {
			absent.NotReadyReason = "has stopped"
		}
		list = append(list, peer{Node: absent})
	}
	return list
}

// addVirtualIP adds an address, unless this node neither holds it nor could acquire it. others includes the nodes that are not alive.
func (v *view) addVirtualIP(ip *config.VirtualIP, hasGateway bool, others []vip.Node) {
	claim, canHold := v.self.Claim(ip.Addr())
	a := address{kind: kindOfVirtualIP(ip.Cloud), ip: ip.Addr(), isHere: claim.Held}
	mayAcquire := v.hasMajority || (a.kind == byARP && hasGateway)
	// A provider keeps pointing at a node that has restarted, which cannot find that out without a majority.
	mayHold := ip.Cloud && !slices.ContainsFunc(others, func(n vip.Node) bool {
		theirs, _ := n.Claim(a.ip)
		return theirs.Held
	})
	if claim.Held || (canHold && (mayAcquire || mayHold)) {
		v.addresses = append(v.addresses, a)
	}
}

// findUnmatched returns an address for which no peer matches, or nil.
func (v *view) findUnmatched(peers []peer, matches func(address, peer) bool) *address {
	for _, a := range v.addresses {
		if !slices.ContainsFunc(peers, func(p peer) bool { return matches(a, p) }) {
			return &a
		}
	}
	return nil
}

// collectOffers asks peers until each address has one that matches. It starts with those that match according to gossip.
func (svc *Service) collectOffers(ctx context.Context, v *view, matches func(address, peer) bool) (responded []peer) {
	var likely, unlikely []peer
	for _, p := range slices.Backward(v.peers) { // by descending ID, because those nodes stay if all are drained
		if slices.ContainsFunc(v.addresses, func(a address) bool { return matches(a, p) }) {
			likely = append(likely, p)
		} else {
			unlikely = append(unlikely, p)
		}
	}
	for batch := range slices.Chunk(append(likely, unlikely...), offerBatchSize) {
		if v.findUnmatched(responded, matches) == nil {
			break
		}
		responded = append(responded, slices.DeleteFunc(svc.askAll(ctx, batch, offerRequest{}), func(p peer) bool { return p.isSilent })...)
	}
	return responded
}

// askAll sends all peers the same request. It returns them as they describe themselves, or as silent.
func (svc *Service) askAll(ctx context.Context, peers []peer, request offerRequest) []peer {
	timeout := offerTimeout
	if len(request.Check) > 0 {
		timeout = checkTimeout
	}
	return svc.askEach(ctx, timeout, peers, func(peer) offerRequest { return request })
}

func (svc *Service) askEach(ctx context.Context, timeout time.Duration, peers []peer, requestFor func(peer) offerRequest) (list []peer) {
	fetch := func(ctx context.Context, p peer) (peer, error) { return svc.fetchOffer(ctx, p, requestFor(p)) }
	for i, response := range transport.QueryAllWithin(ctx, timeout, peers, fetch) {
		p := response.Value
		if response.Err != nil {
			p = peers[i]
			p.isSilent = true
			p.details = nil
		}
		list = append(list, p)
	}
	return list
}

func (svc *Service) callOffer(ctx context.Context, p peer, request offerRequest) (o offer, _ error) {
	if p.isSelf {
		return svc.ownOffer(ctx, request), nil
	}
	body, err := json.Marshal(request)
	if err == nil {
		err = svc.env.CallNode(ctx, admin.Node{NodeName: admin.NodeName{ID: p.ID, Name: p.Name}}, rpcOffer, body, &o)
	}
	return o, err
}

// fetchOffer returns p as it describes itself now.
func (svc *Service) fetchOffer(ctx context.Context, p peer, request offerRequest) (peer, error) {
	o, err := svc.callOffer(ctx, p, request)
	if err != nil {
		return p, err
	}
	p.details = &o.Details
	p.isFlapping = o.Details.Flapping
	p.NotReadyReason = o.Details.NotReadyReason
	p.hasMajority = o.Details.HasMajority
	p.findings = o.Details.Findings
	p.Ready = o.Ready
	p.Claims = vip.DecodeClaims(string(o.Claims))
	p.announces = o.Announces
	p.isAsking = o.Asking
	return p, nil
}
