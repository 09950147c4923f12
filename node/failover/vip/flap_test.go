package vip

import (
	"testing"
	"time"
)

func TestFlappingNodeWaits(t *testing.T) {
	t.Parallel()
	for name, setFault := range map[string]func(h *simHost, on bool){
		"gateway":   func(h *simHost, on bool) { h.setLinkDead(h, on) },
		"carrier":   func(h *simHost, on bool) { h.nic.SetCarrier(!on) },
		"isolation": func(h *simHost, on bool) { h.withLock(func() { h.firewall = on }) },
		"stall": func(h *simHost, on bool) {
			h.unfreeze(h)
			if on {
				h.freeze(h, false)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulation(t, 3, 3, func(s *simNetwork) {
				h := s.hosts[0]
				checkHolds := func(what string, after time.Duration, want int) {
					t.Helper()
					time.Sleep(after)
					if got := h.nic.Addrs(); len(got) != want {
						t.Fatalf("%s: the node holds %v, want %d addresses", what, got, want)
					}
				}
				flap := func() {
					setFault(h, true)
					time.Sleep(5 * time.Second)
					setFault(h, false)
				}
				checkHolds("beginning", 5*time.Second, 1)
				flap()
				checkHolds("first failure", 8*time.Second, 1)
				flap()
				s.expect("second failure", 8*time.Second, 0, 0)
				flap()
				checkHolds("third failure", 58*time.Second, 0)
				checkHolds("after the wait", 5*time.Second, 1)
				flap()
				s.withLock(func() { s.hosts[1].ready = false })
				checkHolds("another node can take them", 3*time.Second, 0)
				s.setLinkDead(s.hosts[2], true)
				checkHolds("no other node can", gapDead, 3)
			})
		})
	}
}

func TestPreferredNodeWaitsForCloudAddress(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		state, _ := h.agent.HandOver(upgradeGracePeriod)
		s.startWith(h, func(o *Options) {
			o.NodeName = "" // the addresses have an empty "prefer="
			o.Inherited = state
		})
		var next *simHost
		for range 2 {
			s.checkSettlesOn("preferred", h, 1)
			s.withLock(func() { h.partition = 1 })
			next = s.awaitTarget("cut off", gapDead, s.others(h)...)
			time.Sleep(time.Duration(h.id) * 5 * time.Second)
			s.withLock(func() { h.partition = 0 })
		}
		s.checkSettlesOn("second failure", next, 0)
		s.awaitTarget("after the wait", 30*time.Second, h)
	})
}
