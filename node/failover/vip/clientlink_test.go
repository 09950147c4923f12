package vip

import (
	"testing"
	"time"
)

func (s *simNetwork) setLinkDead(h *simHost, isDead bool) { s.withLock(func() { h.linkDead = isDead }) }

func TestAddressLeavesADeadLink(t *testing.T) {
	t.Parallel()
	eachHolder(t, 2, func(s *simNetwork, h *simHost) {
		other := s.hosts[1-h.id]
		s.setLinkDead(h, true)
		s.expect("dead link", 5*time.Second, gapDead, 0)
		s.checkOnly(other)
		const want = "cannot reach gateway 10.0.0.254 on eth0"
		if h.agent.ClientLinkProblem() != want || h.agent.Status(0).Problem != want {
			s.t.Errorf("the problems are %q and %q", h.agent.ClientLinkProblem(), h.agent.Status(0).Problem)
		}
		s.withLock(func() { other.ready = false })
		time.Sleep(2 * time.Second)
		if s.holder() != h {
			s.t.Error("the last ready node does not take the address")
		}
	})
}

func TestCloudAddressLeavesADeadLink(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.setLinkDead(h, true)
		s.checkSettlesOn("dead link", s.awaitTarget("dead link", gapDead, s.others(h)...), 0)
	})
}

func TestNodeWithOnlyAGatewayOutranksNodesWithOnlyAMajority(t *testing.T) {
	t.Parallel()
	runSimulation(t, 1, 1, func(s *simNetwork) {
		h := s.hosts[0]
		s.setLinkDead(h, true)
		time.Sleep(gapDead)
		m := h.agent.opts.Holder.(*VIPManager)
		m.mu.Lock()
		defer m.mu.Unlock()
		if rank := m.selfContender(0).rank; rank >= rankGatewayReachable {
			t.Errorf("the rank is %d", rank)
		}
	})
}

func TestSilenceOfTheGatewayForAllMovesNothing(t *testing.T) {
	t.Parallel()
	runSimulation(t, 3, 3, func(s *simNetwork) {
		time.Sleep(5 * time.Second)
		for round := range 8 {
			isDead := round%2 == 0
			for _, h := range s.hosts {
				s.setLinkDead(h, isDead)
				time.Sleep(130 * time.Millisecond)
			}
			time.Sleep(4 * time.Second)
			for _, h := range s.hosts {
				wantProblem := isDead && round > 0 // at first, the gateway has never answered
				if problem := h.agent.Status(0).Problem; (problem != "") != wantProblem || h.agent.ClientLinkProblem() != "" {
					t.Errorf("round %d: node %d reports %q and %q", round, h.id, problem, h.agent.ClientLinkProblem())
				}
				s.withLock(func() {
					if round > 0 && h.acquisitions > 0 {
						t.Errorf("round %d: node %d has taken an address", round, h.id)
					}
					h.acquisitions = 0
					s.bridged = true
				})
			}
		}
	}, func(s *simNetwork) {
		s.gatewayPartition = 1
	})
}

func TestChangedMACAddressIsAnnounced(t *testing.T) {
	t.Parallel()
	eachHolder(t, 2, func(s *simNetwork, h *simHost) {
		s.expect("beginning", 2*announceFastPeriod, 0, 0)
		h.nic.SetMAC("02:00:00:00:09:09")
		s.expect("changed", leaseRenewInterval+10*time.Millisecond, 0, 0)
		s.checkOnly(h)
	})
}

func TestLostAnnouncementOfChangedMACAddressIsRepeated(t *testing.T) {
	t.Parallel()
	eachHolder(t, 2, func(s *simNetwork, h *simHost) {
		s.expect("beginning", 2*announceFastPeriod, 0, 0)
		h.nic.SetMAC("02:00:00:00:09:09")
		s.setLinkDead(h, true)
		time.Sleep(leaseRenewInterval)
		s.setLinkDead(h, false)
		s.expect("the link forwards again", 2*leaseRenewInterval, 0, 0)
		s.checkOnly(h)
	})
}
