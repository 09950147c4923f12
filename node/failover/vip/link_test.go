package vip

import (
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"
)

var unusedAddr = netip.MustParseAddr("10.0.0.253")

func TestLinkFollowsTheDefaultRoute(t *testing.T) {
	t.Parallel()
	runSplitPair(t, 1, 0, func(s *simNetwork, holder, standby *drivenManager) {
		s.withLock(func() {
			holder.connectivity = InMajority
			standby.want = 0
		})
		for _, c := range []struct {
			gateways []netip.Addr
			want     linkState
		}{
			{nil, linkState{GatewayAnswers: true, Route: routeMissing}},
			{[]netip.Addr{unusedAddr}, linkState{Problem: "cannot reach gateway 10.0.0.253 on eth0", Route: routePresent}},
			{[]netip.Addr{unusedAddr, simGateway}, linkState{GatewayAnswers: true, Route: routePresent}},
		} {
			for _, d := range []*drivenManager{holder, standby} {
				d.nic.SetDefaultRoute(c.gateways...)
				time.Sleep(1200 * time.Millisecond)
				if got := d.state().Link; got != c.want {
					t.Errorf("node %d with gateways %v: got %+v, want %+v", d.id, c.gateways, got, c.want)
				}
			}
		}
	})
}

func TestHolderOfSplitPairYieldsWhenOnlyItsRouteIsLost(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, holder, standby *drivenManager) {
		holder.nic.SetDefaultRoute()
		s.expect("the holder has no route", 5*time.Second, gapMoved, 0)
		s.checkOnly(standby.simHost)
	})
}

func TestRouteThatHookRemovesIsNotLost(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		releasedFor time.Duration
		want        routeState
	}{
		"holder":   {0, routeMissing},
		"hook":     {time.Second, routeUnknown},
		"long ago": {time.Minute, routeMissing},
	} {
		t.Run(name, func(t *testing.T) {
			runSplitPair(t, 1, 0, func(s *simNetwork, holder, standby *drivenManager) {
				s.withLock(func() {
					standby.want = 0
					if c.releasedFor > 0 {
						holder.want = 0
					}
				})
				time.Sleep(c.releasedFor)
				holder.nic.SetDefaultRoute()
				time.Sleep(time.Second)
				s.withLock(func() { holder.want = 0 })
				time.Sleep(time.Minute)
				if got := holder.state().Link.Route; got != c.want {
					t.Errorf("got %d, want %d", got, c.want)
				}
			}, func(s *simNetwork) { s.addresses[0].Run = simHookPath })
		})
	}
}

func TestMissingDefaultRouteIsNoFaultWhileClientsAreServed(t *testing.T) {
	t.Parallel()
	runSplitPair(t, 1, 0, func(s *simNetwork, holder, standby *drivenManager) {
		s.withLock(func() {
			holder.hasTraffic = true
			standby.want = 0
		})
		holder.nic.SetDefaultRoute()
		for _, want := range []routeState{routeMissing, routePresent, routeMissing} {
			s.withLock(func() { holder.hasRoutedClients = want == routePresent })
			time.Sleep(clientCheckLifetime + time.Second)
			if got := holder.state().Link.Route; got != want {
				t.Errorf("got %d, want %d", got, want)
			}
		}
	})
}

func TestLostARPRequestsMoveNothing(t *testing.T) {
	t.Parallel()
	for name, evidence := range map[string]func(s *simNetwork){
		"pings": func(*simNetwork) {},
		"traffic": func(s *simNetwork) {
			s.noPing = true
			s.hosts[0].hasTraffic = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulation(t, 2, 2, func(s *simNetwork) {
				time.Sleep(5 * time.Second)
				h := s.hosts[0]
				s.withLock(func() { s.dropsGatewayARP = func(from *simHost) bool { return from == h } })
				s.expect("no ARP replies", 10*time.Second, 0, 0)
				s.setLinkDead(h, true)
				s.expect("dead link", 5*time.Second, gapDead, 0)
			}, evidence)
		})
	}
}

func TestLossyGatewayMustBeSilentForLonger(t *testing.T) {
	t.Parallel()
	runSplitPair(t, 1, 0, func(s *simNetwork, holder, _ *drivenManager) {
		random := rand.New(rand.NewPCG(1, 2))
		s.withLock(func() {
			s.dropsGatewayARP = func(from *simHost) bool { return from == holder.simHost && random.IntN(2) == 0 }
		})
		s.expect("the first gaps", 20*time.Second, 0, 0)
		for range 600 {
			time.Sleep(100 * time.Millisecond)
			if state := holder.state(); !state.Held || !state.Link.GatewayAnswers {
				t.Fatalf("got %+v", state)
			}
		}
		s.setLinkDead(holder.simHost, true)
		time.Sleep(lossySilenceTimeout + time.Second)
		if state := holder.state(); state.Held || state.Link.Problem == "" {
			t.Errorf("on a dead link, got %+v", state)
		}
	}, func(s *simNetwork) { s.noPing = true })
}
