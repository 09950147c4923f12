package vip

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/netif"
)

// moveTo moves the only address to a host by temporarily draining the others.
func (s *simNetwork) moveTo(h *simHost) {
	s.t.Helper()
	for _, all := range []bool{false, true} {
		s.withLock(func() {
			for _, o := range s.hosts {
				o.ready = all || o == h
			}
		})
		s.expect("moving", 5*time.Second, gapDead, 0)
	}
}

// checkOnly fails the test unless only h has the first address, and clients send to it.
func (s *simNetwork) checkOnly(h *simHost) {
	s.t.Helper()
	a := s.addresses[0].Addr()
	for _, o := range s.hosts {
		if o.has(a) != (o == h) {
			s.t.Errorf("node %d has the address: %t; want it on node %d", o.id, o.has(a), h.id)
		}
	}
	if machine, _ := s.lan.Resolve(simGateway, a); machine != h.addr {
		s.t.Errorf("clients send to %s, want %s", machine, h.addr)
	}
}

// eachHolder runs f once for each host of a simulated network, with the only address on that host.
func eachHolder(t *testing.T, nodes int, f func(s *simNetwork, h *simHost), prepare ...func(*simNetwork)) {
	for i := range nodes {
		t.Run(fmt.Sprintf("node %d of %d", i, nodes), func(t *testing.T) {
			runSimulation(t, nodes, 1, func(s *simNetwork) {
				s.moveTo(s.hosts[i])
				f(s, s.hosts[i])
			}, prepare...)
		})
	}
}

// TestFirewall checks that a holder that answers ARP but receives no IP loses the address, and never gets it back.
func TestFirewall(t *testing.T) {
	t.Parallel()
	run := func(s *simNetwork, h *simHost) {
		s.withLock(func() { h.firewall = true })
		s.expect("firewall on the holder", 40*time.Second, gapDead, 0)
		next := s.holder()
		s.checkOnly(next)
		s.withLock(func() { h.firewall = false })
		s.expect("firewall removed", 5*time.Second, 0, 0)
		s.withLock(func() { h.firewall = true })
		s.expect("firewall on another node", 40*time.Second, 0, 0)
		s.checkOnly(next)
	}
	eachHolder(t, 2, run)
	eachHolder(t, 3, run)
	eachHolder(t, 3, run, func(s *simNetwork) { s.noPing = true })
	eachHolder(t, 3, run, func(s *simNetwork) { s.noGateway = true })
}

func TestAddressLeavesAKilledNode(t *testing.T) {
	t.Parallel()
	eachHolder(t, 3, func(s *simNetwork, h *simHost) {
		s.withLock(func() { h.up = false })
		h.kill()
		s.expect("killed", 5*time.Second, gapDead, 0)
		s.checkOnly(s.holder())
	})
}

func TestAddressLeavesAnInterfaceWithoutCarrier(t *testing.T) {
	t.Parallel()
	eachHolder(t, 2, func(s *simNetwork, h *simHost) {
		h.nic.SetCarrier(false)
		s.expect("unplugged", 5*time.Second, gapMoved, 0)
		s.checkOnly(s.hosts[1-h.id])
	})
}

// TestPartitionHeals checks that two holders become one within 2 s, whether or not gossip has recovered.
func TestPartitionHeals(t *testing.T) {
	t.Parallel()
	for _, rejoin := range []time.Duration{0, time.Minute} {
		for _, nodes := range []int{2, 3} {
			eachHolder(t, nodes, func(s *simNetwork, h *simHost) {
				s.withLock(func() { h.partition = 1 })
				s.expect("split", 12*time.Second, gapDead, 0)
				s.withLock(func() {
					h.partition = 0
					s.rejoin = time.Now().Add(rejoin)
				})
				s.expect("healing", 2*time.Second, 0, 1500*time.Millisecond)
				s.checkOnly(s.holder())
				if nodes == 3 && s.holder() == h {
					s.t.Error("the node that was cut off has kept the address")
				}
				s.expect("healed", 20*time.Second, 0, 0)
			}, func(s *simNetwork) { s.bridged = true })
		}
	}
}

// TestWinnerIgnoresClaimOfHostThatYielded checks that after a partition the two holders do not both release the
// address, although the loser has the lower MAC address. The winner sees its claim either before its rank, or after it
// has rejoined the cluster.
func TestWinnerIgnoresClaimOfHostThatYielded(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		winnerRounds      int // before the loser runs
		wantedAfterRejoin VIPIndexSet
	}{{1, 0}, {1, 1}, {2, 0}} {
		synctest.Test(t, func(t *testing.T) {
			s := newSimNetwork(t, 2, 1)
			s.bridged = true
			s.hosts[0].partition = 1
			loser := NewVIPManager(host.Simulated(s.hosts[0]), s.addresses)
			winner := NewVIPManager(host.Simulated(s.hosts[1]), s.addresses)
			defer loser.Close()
			defer winner.Close()
			hold := func(m *VIPManager, want VIPIndexSet, c Connectivity) VIPState {
				time.Sleep(heldVIPProbeInterval)
				states, err := m.Hold(want, c)
				if err != nil {
					t.Fatal(err)
				}
				return states[0]
			}
			for range 10 {
				hold(winner, 1, InMajority)
				hold(loser, 1, InMinority)
			}
			s.withLock(func() { s.hosts[0].partition = 0 })
			for range c.winnerRounds {
				hold(winner, 1, InMajority)
			}
			if !hold(loser, 1, InMinority).isLost() || hold(loser, 0, InMinority).Held {
				t.Fatal("the node in the minority keeps the address")
			}
			hold(loser, c.wantedAfterRejoin, InMajority)
			if state := hold(winner, 1, InMajority); !state.Held || state.isLost() {
				t.Errorf("the winner released the address too: %+v", state)
			}
		})
	}
}

// TestOneWayPartition checks that a node whose packets get lost yields once, and does not take the address back.
func TestOneWayPartition(t *testing.T) {
	t.Parallel()
	eachHolder(t, 3, func(s *simNetwork, h *simHost) {
		s.withLock(func() { h.mute = true })
		s.expect("failing over", 5*time.Second, gapDead, time.Second)
		s.expect("failed over", 30*time.Second, 0, 0)
	})
}

// TestLastNodeWithoutGateway checks that the last node holds the address only if the other one left cleanly.
func TestLastNodeWithoutGateway(t *testing.T) {
	t.Parallel()
	noGateway := func(s *simNetwork) { s.noGateway = true }
	eachHolder(t, 2, func(s *simNetwork, h *simHost) {
		last := s.hosts[1-h.id]
		h.agent.Close(func() {})
		s.withLock(func() {
			h.left = true
			h.up = false
			h.agent = nil
		})
		s.expect("left", 20*time.Second, gapMoved, 0)

		// The new process does not know whether the other node left cleanly.
		if _, err := last.agent.HandOver(15 * time.Second); err != nil {
			s.t.Fatal(err)
		}
		s.withLock(func() { h.left = false })
		s.start(last)
		s.expect("upgraded", 20*time.Second, 0, 0)
	}, noGateway)
	eachHolder(t, 2, func(s *simNetwork, h *simHost) {
		s.freeze(s.hosts[1-h.id], false)
		if gap, _ := s.measureOutage(10 * time.Second); gap == 0 || h.agent.Status(0).Problem == "" {
			s.t.Errorf("after the other node failed: %v without a holder, problem %q", gap, h.agent.Status(0).Problem)
		}
	}, noGateway)
}

// TestIneligibleNodeIsSkipped checks that addresses go to the other nodes when one cannot acquire them.
func TestIneligibleNodeIsSkipped(t *testing.T) {
	t.Parallel()
	for _, prepare := range []func(*simNetwork){
		func(s *simNetwork) { s.hosts[0].cannotOpenConn = true },
		func(s *simNetwork) { s.hosts[0].rejectsAddrs = true },
	} {
		runSimulation(t, 3, 1, func(s *simNetwork) {
			s.expect("beginning", 3*time.Minute, gapDead, 0)
			if s.hosts[0].agent.Status(0).Problem == "" && s.hosts[0].cannotOpenConn {
				t.Error("no problem is reported")
			}
		}, prepare, func(s *simNetwork) { s.addresses[0].Prefer = "node0" })
	}
}

// TestDeathDuringUpgrade checks that an address being handed over fails over as fast as a held one.
func TestDeathDuringUpgrade(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, 700 * time.Millisecond, 5 * time.Second} {
		eachHolder(t, 3, func(s *simNetwork, h *simHost) {
			if _, err := h.agent.HandOver(15 * time.Second); err != nil {
				s.t.Fatal(err)
			}
			s.withLock(func() { h.ready = false })
			s.expect("entrusted", after, 0, 0)
			s.freeze(h, true)
			s.measureOutage(gapDead)
			if s.holder() == h {
				s.t.Error("the address is still on the dead node")
			}
		})
	}
}

// TestDrainAfterUpgrade checks that the old process does not renew an address that the new one has released.
func TestDrainAfterUpgrade(t *testing.T) {
	t.Parallel()
	eachHolder(t, 2, func(s *simNetwork, h *simHost) {
		if _, err := h.agent.HandOver(15 * time.Second); err != nil {
			s.t.Fatal(err)
		}
		s.start(h)
		s.expect("adopted", 300*time.Millisecond, 0, 0)
		s.withLock(func() { h.ready = false })
		s.expect("drained", 20*time.Second, gapMoved, 0)
		s.checkOnly(s.hosts[1-h.id])
	})
}

// FuzzParseARP checks that no frame crashes the parser, and that probes carry their rank.
func FuzzParseARP(f *testing.F) {
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	probe := arpFrame{operation: arpRequest, sender: netip.IPv4Unspecified(), target: simGateway}.encode(mac)
	f.Add(probe, uint8(rankMajorityReachable))
	f.Add(append(probe, make([]byte, 18)...), uint8(rankOnlyARPWorks))
	f.Fuzz(func(t *testing.T, frame []byte, r uint8) {
		parseARP(frame)
		parsed, _ := parseARP(append(probe[:arpFrameSize:arpFrameSize], encodePayload(netif.ProbePayload{Rank: r})...))
		if want := (netif.ProbeMessage{Addr: simGateway, MAC: mac.String(), Payload: netif.ProbePayload{Rank: r}, IsProbe: true}); parsed != want {
			t.Errorf("got %v, want %v", parsed, want)
		}
	})
}
