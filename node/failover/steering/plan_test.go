package steering

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/failover/netif"
)

// nodeOffer returns the offer of node 10.0.0.n with port 80 and the given properties.
func nodeOffer(n byte, properties string) neighbor {
	has := func(word string) bool { return strings.Contains(properties, word) }
	o := offer{
		Addr:        netip.MustParseAddr("10.0.0.200"),
		NodeAddr:    netip.AddrFrom4([4]byte{10, 0, 0, n}),
		Ports:       portLists{TCP: []uint16{80}},
		IsActive:    has("keeps") || has("serves") || has("joins"),
		IsNew:       has("joins"),
		Holds:       has("holds"),
		Distributes: has("serves") || has("distributes"),
		Serves:      has("serves"),
		HasRoute:    !has("unrouted"),
	}
	if has("443") {
		o.Ports.TCP = append(o.Ports.TCP, 443)
	}
	return neighbor{offer: o, isSilent: has("silent"), isReachable: !has("silent") && !has("unverified"), isResponsive: !has("frozen")}
}

func describeGroups(plan netif.SteeringPlan) string {
	var list []string
	for _, g := range plan.Groups {
		list = append(list, fmt.Sprintf("%v to %v, search %v", g.Ports, g.Servers, g.Search))
	}
	return strings.ReplaceAll(strings.Join(list, "; "), "10.0.0.", "")
}

func TestPlanFollowsOffers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ own, second, third, want string }{
		{"holds", "keeps", "keeps", "[80] to [1], search [2 3]"},
		{"holds", "keeps unverified", "keeps silent", "[80] to [1], search [2]"},
		{"keeps", "holds", "keeps", "[80] to [2], search [3]"},
		{"keeps", "", "", "[80] to [1], search []"}, // no node has acquired the address yet
		{"holds", "holds keeps", "", "[80] to [1], search [2]"},
		{"holds serves", "serves", "serves", "[80] to [1 2 3], search [2 3]"},
		{"serves", "holds serves", "distributes keeps", "[80] to [1 2], search [2 3]"},
		{"holds serves", "serves unverified", "serves frozen", "[80] to [1], search [2 3]"},
		{"holds serves", "serves unrouted", "serves", "[80] to [1 3], search [2 3]"},
		{"holds serves unrouted", "serves unrouted", "serves", "[80] to [1 2 3], search [2 3]"},
		{"holds serves", "distributes joins", "serves", "[80] to [1 3], search [3]"}, // a search through node 2 could miss node 3
		{"holds", "serves", "serves", "[80] to [1], search [2 3]"},
		{"serves", "holds", "serves", "[80] to [2], search [3]"},
		{"holds serves 443", "serves 443", "serves", "[80] to [1 2 3], search [2 3]; [443] to [1 2], search [2]"},
		{"distributes keeps", "serves", "serves", "[80] to [2 3], search [2 3]"}, // a drained node that still has a route
	} {
		own := nodeOffer(1, c.own).offer
		if got := describeGroups(makePlan(&own, []neighbor{nodeOffer(3, c.third), nodeOffer(2, c.second)})); got != c.want {
			t.Errorf("%q with %q and %q: got %q, want %q", c.own, c.second, c.third, got, c.want)
		}
	}
}

func TestOnlyPortsOfAddressAreSteered(t *testing.T) {
	t.Parallel()
	at := netip.MustParseAddrPort
	listeners := []listen.AddressSpec{
		{Addr: at("10.0.0.200:443")},
		{Addr: at("0.0.0.0:80")},
		{Addr: at("10.0.0.1:22")},
		{Addr: at("[::]:81")},
		{Addr: at("[::]:82"), Options: listen.SocketOptions{DualStack: true}},
		{Addr: at("0.0.0.0:443"), UDP: true, QUIC: true},
		{Addr: at("10.0.0.200:53"), UDP: true},
	}
	for addr, want := range map[string]string{"10.0.0.200": "{[80 82 443] [53] [443]}", "2001:db8::1": "{[81 82] [] []}"} {
		if got := fmt.Sprint(portsOf(netip.MustParseAddr(addr), listeners)); got != want {
			t.Errorf("%s: got %s, want %s", addr, got, want)
		}
	}
}

// FuzzOffers checks that whatever a peer offers leads to a plan within the limits of a Steerer.
func FuzzOffers(f *testing.F) {
	seed, _ := json.Marshal(nodeOffers{Offers: []offer{nodeOffer(2, "holds serves 443").offer}})
	f.Add(seed)
	f.Fuzz(func(t *testing.T, text []byte) {
		p := &peer{}
		if json.Unmarshal(text, &p.offers) != nil {
			return
		}
		own := nodeOffer(1, "serves").offer
		subnet := netip.MustParsePrefix("10.0.0.0/24")
		a := &address{addr: own.Addr, link: netif.SteeringLink{Addr: own.NodeAddr, Networks: []netip.Prefix{subnet}}}
		s := &Service{peers: map[string]*peer{"peer": p}}
		for _, peer := range makePlan(&own, s.neighborsOf(a)).Peers {
			if !subnet.Contains(peer.Addr) || peer.Addr == own.NodeAddr || len(peer.QUICIDs) > netif.MaxQUICIDsPerNode {
				t.Errorf("the plan has the peer %+v", peer)
			}
		}
	})
}
