package vip

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/readiness"
)

var (
	noLoss    = readiness.Loss{IsKnown: true}
	totalLoss = readiness.Loss{IsKnown: true, Percent: 100, Yields: true}
)

// drivenManager is a manager without an agent. The network's lock guards its fields.
type drivenManager struct {
	*simHost
	want         VIPIndexSet
	connectivity Connectivity
	loss         readiness.Loss
	states       []VIPState
	lostBecause  string
}

func (d *drivenManager) state() (s VIPState) {
	d.withLock(func() { s = d.states[0] })
	return s
}

// run calls Hold as often as an agent that competes for an address.
func (d *drivenManager) run() {
	m := NewVIPManager(host.Simulated(d.simHost), d.addresses)
	defer m.Close()
	for {
		next := time.After(acquireRetryInterval)
		var now drivenManager
		d.withLock(func() { now = *d })
		m.SetLoss(now.loss)
		states, _ := m.Hold(now.want, now.connectivity)
		d.withLock(func() {
			d.states = states
			if i := slices.IndexFunc(states, VIPState.isLost); i >= 0 {
				d.lostBecause = states[i].Why
			}
		})
		select {
		case <-d.end:
			return
		case <-next:
		}
	}
}

// runSplitPair runs f with two machines that cannot gossip and want all addresses, which the one with the index first holds.
func runSplitPair(t *testing.T, addresses, first int, f func(s *simNetwork, holder, standby *drivenManager), prepare ...func(*simNetwork)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimNetwork(t, 2, addresses)
		for _, p := range prepare {
			p(s)
		}
		var pair []*drivenManager
		for _, h := range []*simHost{s.hosts[first], s.hosts[1-first]} {
			d := &drivenManager{simHost: h, want: 1<<addresses - 1, connectivity: InMinority, loss: noLoss}
			pair = append(pair, d)
			s.running.Go(d.run)
			time.Sleep(10*time.Second + 37*time.Millisecond)
		}
		defer s.running.Wait()
		defer close(s.end)
		s.checkOnly(pair[0].simHost)
		f(s, pair[0], pair[1])
	})
}

func suppressARP(s *simNetwork) { s.lan.SuppressARP() }

// eachSplitPair runs f for both orders of the MAC addresses, with and without a limit on ARP packets and ARP suppression.
func eachSplitPair(t *testing.T, f func(s *simNetwork, holder, standby *drivenManager)) {
	t.Parallel()
	for addresses := 1; addresses <= maxAddressesAtDefaultRate+1; addresses++ {
		for first := range 2 {
			t.Run(fmt.Sprintf("%d on node %d", addresses, first), func(t *testing.T) { runSplitPair(t, addresses, first, f) })
			t.Run(fmt.Sprintf("%d on node %d, suppressed", addresses, first), func(t *testing.T) {
				runSplitPair(t, addresses, first, f, suppressARP)
			})
		}
	}
}

func TestHolderWithLossYieldsToRivalWithout(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, holder, standby *drivenManager) {
		s.withLock(func() {
			holder.loss = totalLoss
			holder.connectivity = InMajority
			standby.loss = readiness.Loss{}
		})
		s.expect("the rival's loss is unknown", 5*time.Second, 0, 0)
		if !standby.state().RivalYields || holder.state().RivalYields {
			s.t.Errorf("the standby has %+v, and the holder %+v", standby.state(), holder.state())
		}
		s.withLock(func() { standby.loss = noLoss })
		s.expect("the rival is better", lossYieldDelay, 0, 0)
		s.expect("yielding", 1500*time.Millisecond, gapMoved, 0)
		s.checkOnly(standby.simHost)
		s.expect("the former holder has the higher rank", 20*time.Second, 0, 0)
		s.withLock(func() {
			if !strings.Contains(holder.lostBecause, "cannot reach upstream servers") {
				s.t.Errorf("the reason is %q", holder.lostBecause)
			}
			holder.loss = noLoss
			holder.connectivity = InMinority
		})
		s.expect("repaired", 5*time.Second, 0, 0)
		if standby.state().RivalYields {
			s.t.Error("RivalYields stays set")
		}
	})
}

// A holder knows its own loss only while a rival signals one, and a rival that has lost the conflict is silent.
func TestHolderProbesItsServersBeforeYieldingToRivalWithLoss(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, holder, standby *drivenManager) {
		s.withLock(func() {
			standby.loss = totalLoss
			standby.connectivity = InMajority
		})
		for range 2 {
			s.withLock(func() { holder.loss = noLoss })
			s.expect("the holder is better", 10*time.Second, 0, 0)
			s.withLock(func() { holder.loss = readiness.Loss{} })
			s.expect("the holder probes again", 2*time.Second, 0, 0)
		}
		s.expect("its loss stays unknown", lossProbeTime, gapMoved, 0)
		s.checkOnly(standby.simHost)
	})
}

func TestSharedLossMovesNothing(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, holder, standby *drivenManager) {
		for range 2 {
			s.withLock(func() {
				holder.loss = totalLoss
				standby.loss = totalLoss
			})
			s.expect("both have lost the servers", 5*time.Second, 0, 0)
			s.withLock(func() { standby.loss = noLoss })
			s.expect("the standby recovers first", 2*time.Second, 0, 0)
		}
	})
}

func TestHolderWithLossKeepsAddressFromRivalBehindFirewall(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, holder, standby *drivenManager) {
		s.withLock(func() {
			holder.loss = totalLoss
			standby.firewall = true
		})
		s.expect("only ARP works on the rival", 10*time.Second, 0, 0)
	})
}

// The returning nodes reach each other before they reach the survivor, whose rank then stays low for rankRecoveryDelay.
func TestSurvivorKeepsAddressWhileItRejoinsReturningNodes(t *testing.T) {
	for _, alone := range []Connectivity{InMinority, Isolated, LastRemainingNode} {
		t.Run(fmt.Sprint("connectivity ", alone), func(t *testing.T) {
			eachSplitPair(t, func(s *simNetwork, survivor, returning *drivenManager) {
				s.withLock(func() {
					survivor.connectivity = alone
					returning.connectivity = InMajority
					returning.want = 0
				})
				time.Sleep(5 * time.Second)
				s.withLock(func() { returning.want = survivor.want })
				s.expect("the others have a majority", 2*time.Second, 0, 0)
				s.withLock(func() { survivor.connectivity = InMajority })
				s.expect("the survivor has joined it", 5*time.Second, 0, 0)
				s.checkOnly(survivor.simHost)
			})
		})
	}
}

func TestSurvivorYieldsToMajorityThatItCannotJoin(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, _, returning *drivenManager) {
		s.withLock(func() { returning.connectivity = InMajority })
		s.expect("yielding", rankRecoveryDelay+rejoinGracePeriod+1500*time.Millisecond, gapMoved, 0)
		s.checkOnly(returning.simHost)
	})
}

func TestHolderThatWasJustCutOffYieldsAtOnce(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, holder, standby *drivenManager) {
		s.withLock(func() {
			holder.connectivity = InMajority
			standby.connectivity = InMajority
		})
		s.expect("connected", 5*time.Second, 0, 0)
		s.withLock(func() { holder.connectivity = Isolated })
		s.expect("yielding", 1500*time.Millisecond, gapMoved, 0)
		s.checkOnly(standby.simHost)
	})
}

func TestStandbyOfSplitPairTakesNothingOnDeadLink(t *testing.T) {
	eachSplitPair(t, func(s *simNetwork, _, standby *drivenManager) {
		s.setLinkDead(standby.simHost, true)
		time.Sleep(5 * time.Second)
		s.withLock(func() {
			if standby.acquisitions > 0 {
				s.t.Error("the standby has taken an address")
			}
		})
	})
}

func TestLossMovesManyAddressesWithinARPRate(t *testing.T) {
	t.Parallel()
	const addresses = 8
	runSplitPair(t, addresses, 0, func(s *simNetwork, holder, standby *drivenManager) {
		checkRate := s.watchARPRate(defaultARPRate)
		s.withLock(func() { holder.loss = totalLoss })
		time.Sleep(15 * time.Second)
		if got := standby.nic.Addrs(); len(got) != addresses || len(holder.nic.Addrs()) > 0 {
			s.t.Errorf("the standby has %v, and the holder %v", got, holder.nic.Addrs())
		}
		checkRate("yielding")
	}, func(s *simNetwork) { s.addresses[1].ARPRate = defaultARPRate })
}

func TestAddressMovesDespiteARPSuppression(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3} {
		eachHolder(t, nodes, func(s *simNetwork, h *simHost) {
			s.withLock(func() { h.ready = false })
			s.expect("drained", 5*time.Second, gapMoved/2, 0)
			next := s.holder()
			s.checkOnly(next)
			s.withLock(func() { h.ready = true })
			s.expect("ready", 5*time.Second, 0, 0)
			s.withLock(func() { next.up = false })
			next.kill()
			s.expect("killed", 5*time.Second, gapDead, 0)
			s.checkOnly(s.holder())
		}, suppressARP)
		eachHolder(t, nodes, func(s *simNetwork, h *simHost) {
			s.withLock(func() { h.firewall = true })
			s.expect("firewall", 20*time.Second, gapDead, 0)
			s.checkOnly(s.holder())
		}, suppressARP)
	}
}

func TestPartitionHealsDespiteARPSuppression(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3} {
		eachHolder(t, nodes, func(s *simNetwork, h *simHost) {
			s.withLock(func() { h.partition = 1 })
			s.expect("split", 12*time.Second, gapDead, 0)
			s.withLock(func() {
				h.partition = 0
				s.rejoin = time.Now().Add(time.Minute)
			})
			s.expect("healed", 10*time.Second, 0, 2*time.Second)
			s.checkOnly(s.holder())
		}, suppressARP, func(s *simNetwork) { s.bridged = true })
	}
}

func TestOtherMachineKeepsItsAddressDespiteARPSuppression(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSimNetwork(t, 2, 1)
		s.lan.SuppressARP()
		a := s.addresses[0].Addr()
		other := s.hosts[1]
		conn, _ := other.OpenProbeConn(netif.Interface{}, false)
		other.AddOrRenew(netif.Interface{}, a, time.Minute)
		conn.Announce(a, nil, netif.AsRequest)
		m := NewVIPManager(host.Simulated(s.hosts[0]), s.addresses)
		defer m.Close()
		for range 100 {
			if states, _ := m.Hold(1, InMajority); states[0].Why != "host "+other.nic.MAC()+" already uses this IP" {
				t.Fatalf("got %+v", states[0])
			}
			time.Sleep(acquireRetryInterval)
		}
	})
}

func TestProbePayloadFormat(t *testing.T) {
	t.Parallel()
	payload := netif.ProbePayload{Rank: 3, Loss: totalLoss.Encode(), State: netif.Leaving}
	if got := encodePayload(payload); string(got) != "weir\x00\x03\xe5\x03\x00\x00\x00\x00\x00\x00" || decodePayload(got) != payload {
		t.Errorf("got %q", got)
	}
	if got := decodePayload([]byte("weir\x00\x02")); got != (netif.ProbePayload{Rank: 2}) {
		t.Errorf("got %+v", got)
	}
}
