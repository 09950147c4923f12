package steering

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
)

const (
	movedIP     = "10.0.0.200"
	successorIP = "10.0.0.2"
)

// moveSite is the surroundings of a holder: its kernel, its balancer and its successor.
type moveSite struct {
	netif.Steerer
	Cluster
	Balancer

	successorDelay time.Duration // until the successor has its plan and responds
	probeDuration  time.Duration // as on a busy holder
	refusesFor     time.Duration // the successor has not joined the cluster until then
	isStopping     bool          // the successor is
	hasLeft        bool          // the successor has
	hasThirdNode   bool
	isPathBroken   bool
	clients        []lb.Client

	began    time.Time
	owner    *readiness.Owner
	hasPlan  atomic.Bool // of the successor
	probedAt time.Time   // when the last probe that returns was sent
}

func (m *moveSite) Nodes() (placement.Node, []placement.Node) {
	return placement.Node{ID: "holder"}, nil
}

func (m *moveSite) Readiness() *readiness.Owner { return m.owner }

func (m *moveSite) Members() []gossip.Member {
	members := []gossip.Member{{ID: "successor", NodeMeta: gossip.NodeMeta{Name: "successor"}, Alive: !m.hasLeft}}
	if m.hasThirdNode {
		members = append(members, gossip.Member{ID: "third", Alive: true})
	}
	return members
}

func (m *moveSite) Call(ctx context.Context, id, _ string, _ []byte) ([]byte, error) {
	switch {
	case id == "third":
		return json.Marshal(nodeOffers{Offers: []offer{{Addr: netip.MustParseAddr(movedIP), NodeAddr: netip.MustParseAddr("10.0.0.3")}}})
	case m.isStopping:
		return nil, errNotRunning
	case time.Since(m.began) < m.refusesFor:
		return nil, errors.New("refused")
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(m.successorDelay - time.Since(m.began)):
	}
	m.hasPlan.Store(true)
	return json.Marshal(nodeOffers{Offers: []offer{{Addr: netip.MustParseAddr(movedIP), NodeAddr: netip.MustParseAddr(successorIP)}}})
}

func (m *moveSite) Clients() iter.Seq[lb.Client]                          { return slices.Values(m.clients) }
func (m *moveSite) CloseClients(func(lb.Client) bool)                     {}
func (m *moveSite) EachListenerOf(netip.Addr, func(*os.File) error) error { return nil }
func (m *moveSite) RecordHandshakes([]netip.Addr)                         {}
func (m *moveSite) ProbeAcks(func(lb.Client) bool) []client.AckProbe      { return nil }
func (m *moveSite) Listeners() []listen.AddressSpec                       { return nil }
func (m *moveSite) UDPSessions() []lb.Client                              { return nil }

func (m *moveSite) Apply(netif.SteeringPlan) error { return nil }
func (m *moveSite) Remove(netip.Addr) error        { return nil }

func (m *moveSite) FindObstacles(map[netip.Addr][]uint16) (map[netip.Addr]string, error) {
	return nil, nil
}

func (m *moveSite) Link(netip.Addr) (netif.SteeringLink, error) {
	return netif.SteeringLink{Addr: netip.MustParseAddr("10.0.0.1"), Networks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}, nil
}

// Probe returns the answer to the previous probe, because a real network needs time.
func (m *moveSite) Probe(netip.Addr) (answers netif.ProbeAnswers, err error) {
	time.Sleep(m.probeDuration)
	if !m.isPathBroken && time.Since(m.probedAt) < netif.ProbeMemory {
		answers.Returned = append(answers.Returned, netip.MustParseAddr(successorIP))
	}
	if m.hasPlan.Load() {
		m.probedAt = time.Now()
	}
	return answers, nil
}

type kernelWithoutRoutes struct{ netif.Kernel }

func (kernelWithoutRoutes) DefaultRoute(netip.Addr) ([]netif.NextHop, error) { return nil, nil }

// newService returns a Service that has not begun.
func (m *moveSite) newService() *Service {
	m.began = time.Now()
	m.owner = readiness.NewOwner(func() {}, func(string, string, ...any) {})
	s := &Service{
		opts:      Options{OpenSteerer: func() (netif.Steerer, error) { return m, nil }},
		env:       &admin.Env{},
		cluster:   m,
		balancer:  m,
		failover:  m,
		kernel:    kernelWithoutRoutes{},
		addresses: []*address{{addr: netip.MustParseAddr(movedIP)}},
		peers:     map[string]*peer{},
	}
	s.holding.Store(&holding{})
	s.assigned.Store(new([]netip.Addr))
	s.config.Store(&config.Config{})
	return s
}

// startHolder returns a Service that holds the address.
func (m *moveSite) startHolder(ctx context.Context) *Service {
	s := m.newService()
	s.SetHolding(vip.Holding{Held: []netip.Addr{s.addresses[0].addr}})
	s.begin(ctx)
	s.update()
	return s
}

func TestMoveWaitsForBusyNodes(t *testing.T) {
	t.Parallel()
	clients := []lb.Client{{Local: netip.MustParseAddrPort(movedIP + ":80")}}
	cases := map[string]*struct {
		site        moveSite
		hasOffered  bool // the successor has, before the move
		cancelAfter time.Duration
		reason      string // empty if the connections are kept
		within      time.Duration
	}{
		"idle nodes":     {within: 50 * time.Millisecond},
		"busy successor": {site: moveSite{successorDelay: 2500 * time.Millisecond}, within: 2600 * time.Millisecond},
		"busy holder":    {site: moveSite{probeDuration: 480 * time.Millisecond}, within: 2 * time.Second},
		"broken path":    {site: moveSite{isPathBroken: true}, reason: "a test packet", within: 300 * time.Millisecond},
		"frozen successor": {
			site:   moveSite{successorDelay: time.Hour},
			reason: "node successor has not responded within 4s",
			within: 4100 * time.Millisecond,
		},
		"frozen successor that knows the holder": {
			site:       moveSite{successorDelay: time.Hour},
			hasOffered: true,
			within:     4100 * time.Millisecond,
		},
		"joining successor": {site: moveSite{refusesFor: 300 * time.Millisecond, clients: clients}, within: 600 * time.Millisecond},
		"refusing successor": {
			site:   moveSite{refusesFor: time.Hour, clients: clients},
			reason: "node successor does not respond",
			within: 800 * time.Millisecond,
		},
		"refusing successor and no clients": {
			site:   moveSite{refusesFor: time.Hour},
			reason: "node successor does not respond",
			within: 50 * time.Millisecond,
		},
		"refusing successor beside a third node": { // it may take the address all the same
			site:   moveSite{refusesFor: time.Hour, hasThirdNode: true, clients: clients},
			reason: "node successor does not respond",
			within: 800 * time.Millisecond,
		},
		"stopping successor": {
			site:       moveSite{isStopping: true, clients: clients},
			hasOffered: true,
			reason:     "node successor does not respond",
			within:     800 * time.Millisecond,
		},
		"stopping successor beside a third node": {
			site:   moveSite{isStopping: true, hasThirdNode: true, clients: clients},
			within: 50 * time.Millisecond,
		},
		"departed successor beside a third node": {
			site:   moveSite{hasLeft: true, hasThirdNode: true, clients: clients},
			within: 50 * time.Millisecond,
		},
		"another failure": {
			site:        moveSite{successorDelay: time.Hour},
			cancelAfter: time.Second,
			reason:      "node successor has not responded within 1s",
			within:      1100 * time.Millisecond,
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := c.site.startHolder(t.Context())
				defer s.calls.Wait()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.cancelAfter > 0 {
					time.AfterFunc(c.cancelAfter, cancel)
				}
				a := s.addresses[0]
				if c.hasOffered {
					s.locked(func() {
						s.peer("successor").receive(nodeOffers{Offers: []offer{{Addr: a.addr, NodeAddr: netip.MustParseAddr(successorIP)}}})
					})
				}
				kept := s.Keep(ctx, map[netip.Addr]string{a.addr: "successor"})
				if took := time.Since(c.site.began); took > c.within {
					t.Errorf("the preparation took %v, want at most %v", took, c.within)
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				if isKept := len(kept) == 1; isKept != (c.reason == "") || !strings.Contains(a.closeReason, c.reason) {
					t.Errorf("kept %v with the reason %q, want the reason %q", kept, a.closeReason, c.reason)
				}
				if len(kept) == 1 && !a.kept.isYoung() {
					t.Error("the node would not wait for clients that arrive during the release")
				}
			})
		})
	}
}

// A peer refuses the calls of a node until it has learned that the node has joined. The holder may stall right after that.
func TestHolderOffersAsSoonAsClusterHasFormed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		site := &moveSite{refusesFor: 1100 * time.Millisecond}
		s := site.newService()
		s.wake = make(chan struct{}, 1)
		s.SetHolding(vip.Holding{Held: []netip.Addr{s.addresses[0].addr}})
		go s.run(t.Context())
		time.Sleep(site.refusesFor + 150*time.Millisecond)
		if !site.hasPlan.Load() {
			t.Error("the successor has no offer 150ms after it has begun to accept calls")
		}
	})
}
