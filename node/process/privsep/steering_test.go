package privsep

import (
	"encoding/json"
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/netif"
)

func TestSteeringIsLimitedToConfiguredPorts(t *testing.T) {
	t.Parallel()
	at := netip.MustParseAddrPort
	listens := []config.Listen{{Addr: at("0.0.0.0:80")}, {Addr: at("10.0.0.200:53"), UDP: true}, {Addr: at("10.0.0.1:443")}}
	s := &privilegedServer{resourcesByConfigNum: map[uint32]*privilegedResources{1: {listens: listens}}}
	s.publishResources()
	for _, c := range []struct {
		addr          string
		isUDP, wanted bool
	}{
		{addr: "10.0.0.200:80", wanted: true},
		{addr: "10.0.0.200:53", isUDP: true, wanted: true},
		{addr: "10.0.0.200:80", isUDP: true},
		{addr: "10.0.0.200:53"},
		{addr: "10.0.0.200:443"},
		{addr: "10.0.0.200:22"},
	} {
		if got := s.allowsPort(at(c.addr), c.isUDP); got != c.wanted {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestWildcardListenerIsMarkedOnlyBesideSharedAddress(t *testing.T) {
	t.Parallel()
	virtual := netip.MustParsePrefix("10.0.0.200/24")
	for name, c := range map[string]struct {
		limits   *privilegedResources
		isShared bool
	}{
		"virtual IP":           {&privilegedResources{virtualIPs: []config.VirtualIP{{Prefix: virtual}}}, true},
		"BGP with distribute":  {&privilegedResources{bgp: &config.BGP{Distributed: []netip.Addr{virtual.Addr()}}}, true},
		"keep_connections=off": {&privilegedResources{virtualIPs: []config.VirtualIP{{Prefix: virtual, ClosesConnections: true}}}, false},
		"no address":           {&privilegedResources{}, false},
	} {
		for bound, want := range map[string]bool{"10.0.0.200": c.isShared, "0.0.0.0": c.isShared, "::": c.isShared, "10.0.0.1": false} {
			if got := c.limits.includesSharedAddr(netip.MustParseAddr(bound)); got != want {
				t.Errorf("%s, listener on %s: got %v", name, bound, got)
			}
		}
	}
}

// FuzzSteeringRequest checks that no request has an effect on an address that the configuration lacks.
func FuzzSteeringRequest(f *testing.F) {
	addr := netip.MustParseAddr("192.0.2.1")
	for _, method := range []string{"Link", "Apply", "SetSessions", "Await", "CountBytes", "Probe", "Prompt", "HasLocalClients", "Remove"} {
		flows := []netif.Flow{{Client: netip.AddrPortFrom(addr.Next(), 1000), Port: 80}}
		seed, _ := json.Marshal(steeringRequest{Method: method, Addr: addr, Plan: netif.SteeringPlan{Addr: addr}, Flows: flows})
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		steerer := newSteerer(&privilegedResources{}, func(netip.AddrPort, bool) bool { return true })
		var req steeringRequest
		_ = json.Unmarshal(request, &req)
		namesNoAddr := req.Method == "Close" || req.Method == "Detach" || (req.Method == "FindObstacles" && len(req.Ports) == 0)
		if !namesNoAddr && callSteerer(steerer, request, &vipResponse{}) == nil {
			t.Errorf("%s was accepted", request)
		}
	})
}
