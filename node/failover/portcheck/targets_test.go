package portcheck

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/placement"
)

var address = netip.MustParseAddr("10.0.0.100")

func TestOnlyTwoNodesWithLinkProbe(t *testing.T) {
	node := func(id string, claim placement.Claim) placement.Node {
		claim.Addr = address
		return placement.Node{ID: id, Alive: true, Ready: true, Claims: []placement.Claim{claim}}
	}
	linked := placement.Claim{GatewayAnswers: true}
	nodes := []placement.Node{
		node("a", placement.Claim{}),
		{ID: "b", Alive: true, Ready: true},
		node("c", placement.Claim{Held: true, GatewayAnswers: true}),
		node("d", linked),
		node("e", linked),
		node("f", linked),
	}
	checkers := ""
	for i, self := range nodes {
		if _, ok := holderToProbe(address, self, slices.Concat(nodes[:i], nodes[i+1:])); ok {
			checkers += self.ID
		}
	}
	if checkers != "de" {
		t.Errorf("the nodes %q probe", checkers)
	}
}

func TestPortsAreThoseThatCoverTheAddress(t *testing.T) {
	server := &config.Server{}
	listen := func(addr string, l config.Listen) {
		l.Addr = netip.MustParseAddrPort(addr)
		server.Listens = append(server.Listens, l)
	}
	listen("0.0.0.0:80", config.Listen{})
	listen("10.0.0.100:80", config.Listen{})
	listen("10.0.0.100:81", config.Listen{})
	listen("10.0.0.1:82", config.Listen{})
	listen("0.0.0.0:83", config.Listen{UDP: true})
	listen("[::]:84", config.Listen{})
	listen("[::]:85", config.Listen{OptionsSet: true})
	cfg := &config.Config{Stream: &config.HTTP{Servers: []*config.Server{server}}}
	if got := portsOf(cfg, address); !slices.Equal(got, []uint16{80, 81, 85}) {
		t.Errorf("got %v", got)
	}
	for port := 1000; port < 2000; port++ {
		listen(fmt.Sprint("0.0.0.0:", port), config.Listen{})
	}
	if got := portsOf(cfg, address); len(got) != maxPorts {
		t.Errorf("got %d ports", len(got))
	}
}

func TestFindingIsForgottenAfterADay(t *testing.T) {
	for age, want := range map[time.Duration]int{23 * time.Hour: 1, 25 * time.Hour: 0} {
		s := &Service{targets: map[target]*history{{}: {reachedAt: time.Now().Add(-age), finding: fmt.Errorf("refused")}}}
		if got := s.Problems(); len(got) != want {
			t.Errorf("after %s: %v", age, got)
		}
	}
}
