package vip

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"
)

// watchARPRate returns a function that fails the test if a host has sent rate packets within a second since its last call.
func (s *simNetwork) watchARPRate(rate int) (check func(what string)) {
	var mu sync.Mutex
	sent := map[netip.Addr][]time.Time{}
	peak := 0
	s.lan.OnFrame(func(sender netip.Addr) {
		mu.Lock()
		defer mu.Unlock()
		sent[sender] = slices.DeleteFunc(append(sent[sender], time.Now()), func(t time.Time) bool { return time.Since(t) >= time.Second })
		peak = max(peak, len(sent[sender]))
	})
	return func(what string) {
		s.t.Helper()
		mu.Lock()
		defer mu.Unlock()
		s.t.Logf("%s: at most %d ARP packets per second", what, peak)
		if peak >= rate {
			s.t.Errorf("%s: %d ARP packets in a second, want fewer than %d", what, peak, rate)
		}
		peak = 0
	}
}

func preferFirstNode(s *simNetwork) {
	for i := range s.addresses {
		s.addresses[i].Prefer = "node0"
	}
}

func TestTwoAddressesStayBelowDefaultARPRate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		gap   time.Duration
		fault func(s *simNetwork, h *simHost)
	}{
		{"drain", gapMoved / 2, func(_ *simNetwork, h *simHost) { h.ready = false }},
		{"firewall", gapDead, func(_ *simNetwork, h *simHost) { h.firewall = true }},
		{"dead link", gapDead, func(_ *simNetwork, h *simHost) { h.linkDead = true }},
		{"lost gossip", 0, func(s *simNetwork, _ *simHost) {
			s.rejoin = time.Now().Add(time.Hour)
			for _, h := range s.hosts {
				clear(h.seen)
			}
		}},
		{"crash", gapDead, func(_ *simNetwork, h *simHost) {
			h.up = false
			h.kill()
		}},
	} {
		for name, prepare := range map[string][]func(*simNetwork){
			"spread":     nil,
			"together":   {preferFirstNode},
			"suppressed": {preferFirstNode, suppressARP},
		} {
			for delay := time.Duration(0); delay < leaseRenewInterval; delay += 340 * time.Millisecond {
				t.Run(fmt.Sprint(c.name, " ", name, " ", delay), func(t *testing.T) {
					runSimulation(t, 2, 2, func(s *simNetwork) {
						checkRate := s.watchARPRate(defaultARPRate)
						time.Sleep(10*time.Second + delay)
						checkRate("beginning")
						h := s.holder()
						s.withLock(func() { c.fault(s, h) })
						gap := c.gap
						if name == "suppressed" && gap > 0 { // that takes more probes, for which the second address may wait
							gap = max(gap, gapMoved)
						}
						s.expect(c.name, 10*time.Second, gap, 0)
						checkRate(c.name)
					}, prepare...)
				})
			}
		}
	}
}

func TestManyAddressesAreLimitedOnlyByOption(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rate int
		gap  time.Duration
	}{{0, gapMoved / 2}, {15, 5 * time.Second}, {100, gapMoved / 2}} {
		runSimulation(t, 2, 10, func(s *simNetwork) {
			checkRate := s.watchARPRate(c.rate)
			time.Sleep(20 * time.Second)
			s.withLock(func() { s.hosts[0].ready = false })
			s.expect("drained", 10*time.Second, c.gap, 0)
			s.checkOnly(s.hosts[1])
			if c.rate != 0 {
				checkRate("drained")
			}
		}, preferFirstNode, func(s *simNetwork) {
			s.addresses[3].ARPRate = 2 * c.rate
			s.addresses[5].ARPRate = c.rate
		})
	}
}

func TestPartitionStaysBelowDefaultARPRate(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3} {
		for cutOff := range nodes {
			runSimulation(t, nodes, 2, func(s *simNetwork) {
				checkRate := s.watchARPRate(defaultARPRate)
				time.Sleep(10 * time.Second)
				s.withLock(func() { s.hosts[cutOff].partition = 1 })
				s.expect("split", 12*time.Second, gapDead, 0)
				checkRate("split")
				s.withLock(func() {
					s.hosts[cutOff].partition = 0
					s.rejoin = time.Now().Add(time.Minute)
				})
				s.expect("healed", 10*time.Second, 0, 2*time.Second)
				checkRate("healed")
			}, func(s *simNetwork) { s.bridged = true })
		}
	}
}
