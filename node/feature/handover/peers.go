package handover

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/vip"
)

// rpcOffer returns an offer.
const rpcOffer = "handover"

const (
	offerTimeout = time.Second
	// offerBatchSize is how many nodes are asked at once. The first ones usually suffice.
	offerBatchSize = 4
)

// offer describes the traffic that a node has or can take.
type offer struct {
	Asking    bool   `json:"asking"` // it is about to drain
	Ready     bool   `json:"ready"`
	Announces bool   `json:"announces"` // by BGP
	Claims    []byte `json:"claims"`    // see vip.EncodeClaims
}

func (svc *Service) ownOffer() offer {
	o := offer{Asking: svc.isAsking.Load()} // before Ready, because a node stops asking after it has begun to drain
	if svc.balancer.Readiness() != lb.Ready {
		return o
	}
	self, _, _ := svc.cluster.AddressView()
	o.Ready = self.Ready
	o.Announces = svc.failover.BGP().Announces()
	o.Claims = []byte(vip.EncodeClaims(self.Claims))
	return o
}

// peer is another live node, as gossip or its offer describes it.
type peer struct {
	vip.Node
	announces bool
	isAsking  bool
	isOld     bool // it responds, but its version lacks rpcOffer
}

func (p peer) isReady() bool { return p.Ready }

type addressKind int

const (
	byARP addressKind = iota
	byHook
	byBGP
	byDNS
)

// address is one way in which the cluster directs clients to this node.
type address struct {
	kind   addressKind
	ip     netip.Addr // of a virtual IP
	isHere bool       // this node holds or announces it
}

func (a address) String() string {
	switch a.kind {
	case byBGP:
		return "the BGP routes"
	case byDNS:
		return "the DNS answers"
	}
	return "virtual IP " + a.ip.String()
}

func (a address) isServedBy(p peer) bool {
	switch a.kind {
	case byBGP:
		return p.Ready && p.announces
	case byDNS:
		return p.Ready && isInDNS(p.Node)
	}
	claim, _ := p.Claim(a.ip)
	return p.Ready && claim.Held
}

func (a address) canMoveTo(p peer) bool {
	claim, canHold := p.Claim(a.ip)
	return a.isServedBy(p) || (p.Ready && canHold && !claim.HookFailed)
}

func isInDNS(n vip.Node) bool {
	return slices.ContainsFunc(n.Claims, func(c vip.VIPClaim) bool { return c.IsNodeOwnAddr })
}

// view is the cluster according to gossip.
type view struct {
	self        vip.Node
	peers       []peer
	hasMajority bool
	addresses   []address // that this node serves, or stands by for
}

func (svc *Service) view() view {
	self, others, hasMajority := svc.cluster.AddressView()
	v := view{self: self, hasMajority: hasMajority}
	for _, n := range others {
		if m, _ := svc.cluster.Member(n.ID); m.Alive {
			v.peers = append(v.peers, peer{Node: n, announces: m.HasBGPSession})
		}
	}
	meta := svc.cluster.SelfGossipMeta()
	if meta.Refused { // it has given up its addresses for good
		return v
	}
	for i, status := range svc.cluster.VIPStatus() {
		v.addVirtualIP(&svc.cluster.Config().Addresses[i], status.Warning == "", others)
	}
	if announces := svc.failover.BGP().Announces(); announces || meta.HasBGPSession {
		v.addresses = append(v.addresses, address{kind: byBGP, isHere: announces})
	}
	if isInDNS(self) {
		v.addresses = append(v.addresses, address{kind: byDNS, isHere: self.Ready})
	}
	return v
}

// addVirtualIP adds an address, unless this node neither holds it nor could acquire it. others includes the nodes that are not alive.
func (v *view) addVirtualIP(ip *config.VirtualIP, hasGateway bool, others []vip.Node) {
	claim, canHold := v.self.Claim(ip.Addr())
	a := address{kind: byARP, ip: ip.Addr(), isHere: claim.Held}
	if ip.Cloud {
		a.kind = byHook
	}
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
func (svc *Service) collectOffers(ctx context.Context, v *view, matches func(address, peer) bool) (responded, silent []peer) {
	var likely, unlikely []peer
	for _, p := range slices.Backward(v.peers) { // by descending ID, which is the order in which nodes yield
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
		for i, response := range cluster.QueryAllWithin(ctx, offerTimeout, batch, svc.fetchOffer) {
			if response.Err == nil {
				responded = append(responded, response.Value)
			} else {
				silent = append(silent, batch[i])
			}
		}
	}
	return responded, silent
}

// fetchOffer returns p as it describes itself now.
func (svc *Service) fetchOffer(ctx context.Context, p peer) (peer, error) {
	var o offer
	err := svc.env.CallNode(ctx, admin.Node{NodeName: admin.NodeName{ID: p.ID, Name: p.Name}}, rpcOffer, nil, &o)
	if admin.CodeOf(err) == admin.NodeVersionsTooOld {
		p.isOld = true
		return p, nil
	}
	p.Ready = o.Ready
	p.Claims = vip.DecodeClaims(string(o.Claims))
	p.announces = o.Announces
	p.isAsking = o.Asking
	return p, err
}
