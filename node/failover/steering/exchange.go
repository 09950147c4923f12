package steering

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/transport"
)

// rpcOffers takes the nodeOffers of the caller, and returns those of the callee once its kernel follows them.
const rpcOffers = "steering"

const (
	callTimeout = time.Second
	// The times between two exchanges: with a node that has a share, which a failure ends; with one that has only offers; and with others.
	serverInterval  = 500 * time.Millisecond
	refreshInterval = 2 * time.Second
	idleInterval    = 10 * time.Second
	// offerLifetime is how long offers count without an exchange, unless a path to their node works.
	offerLifetime   = 3 * time.Second
	withdrawTimeout = 200 * time.Millisecond
)

// nodeOffers has a node's offers for the addresses for which some node is active. It is an RPC format.
type nodeOffers struct {
	Process uint64  `json:"process"` // random
	Version uint64  `json:"version"` // increases with each change
	Offers  []offer `json:"offers,omitempty"`
}

// peer is another member of the cluster.
type peer struct {
	name    string
	isAlive bool
	offers  nodeOffers
	heardAt time.Time

	isCalling   bool
	attemptedAt time.Time // when the last call that has ended began
	calledBoot  uint64    // its start count at that time
	sentVersion uint64    // of the offers in that call
	err         error     // of that call
	hasTimedOut bool      // that call
}

// offerFor returns the zero offer if there is none.
func (p *peer) offerFor(addr netip.Addr) offer {
	if i := slices.IndexFunc(p.offers.Offers, func(o offer) bool { return o.Addr == addr }); i >= 0 {
		return p.offers.Offers[i]
	}
	return offer{}
}

func (p *peer) isSilent(way *path) bool {
	return way.Misses >= missesUntilSilent || (!p.isAlive && way.Misses >= missesUntilNoShare)
}

func (p *peer) receive(offers nodeOffers) {
	if offers.Process != p.offers.Process || offers.Version >= p.offers.Version { // a call and a response may cross
		p.offers = offers
	}
	p.heardAt = time.Now()
}

func (n *nodeOffers) isActive() bool {
	return slices.ContainsFunc(n.Offers, func(o offer) bool { return o.IsActive })
}

func (s *Service) peer(id string) *peer {
	if s.peers[id] == nil {
		s.peers[id] = &peer{name: id}
	}
	return s.peers[id]
}

// followMembers updates the peers. The offers of one that gossip has lost stay while its kernel answers, as during its upgrade.
func (s *Service) followMembers(members []gossip.Member) {
	for _, p := range s.peers {
		p.isAlive = false
	}
	for _, m := range members {
		if m.Alive && m.ID != s.selfID {
			p := s.peer(m.ID)
			p.name = m.Name
			p.isAlive = true
		}
	}
	for id, p := range s.peers {
		hasPath := slices.ContainsFunc(s.addresses, func(a *address) bool { return a.paths[id] != nil && !p.isSilent(a.paths[id]) })
		if hasPath || time.Since(p.heardAt) < offerLifetime {
			continue
		}
		p.offers = nodeOffers{}
		if !p.isAlive && !p.isCalling {
			delete(s.peers, id)
		}
	}
}

func (s *Service) updateOffers() {
	var offers []offer
	for _, a := range s.addresses {
		switch {
		case a.err != nil:
			offers = append(offers, offer{Addr: a.addr, Problem: a.err.Error()})
		case !a.linkAt.IsZero():
			offers = append(offers, a.offer())
		}
	}
	if !reflect.DeepEqual(offers, s.own.Offers) {
		s.own.Offers = offers
		s.own.Version++
	}
}

// callPeers starts the exchanges that are due.
func (s *Service) callPeers(members []gossip.Member) {
	isActive := slices.ContainsFunc(s.addresses, func(a *address) bool { return time.Since(a.activeAt) < lingerPeriod })
	for _, m := range members {
		p := s.peers[m.ID]
		if p == nil || !p.isAlive || p.isCalling || (!isActive && !p.offers.isActive()) {
			continue
		}
		if p.sentVersion != s.own.Version || p.calledBoot != m.Boot || time.Since(p.attemptedAt) >= p.callInterval() {
			s.call(m.ID, p, m.Boot)
		}
	}
}

func (p *peer) callInterval() time.Duration {
	switch {
	case p.err != nil || slices.ContainsFunc(p.offers.Offers, func(o offer) bool { return o.Serves }):
		return serverInterval
	case len(p.offers.Offers) > 0:
		return refreshInterval
	}
	return idleInterval
}

func (s *Service) call(id string, p *peer, boot uint64) {
	own := s.own
	began := time.Now()
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	p.isCalling = true
	s.calls.Go(func() {
		defer cancel()
		var offers nodeOffers
		err := s.env.Tasks.Run("packet steering", func() error { return s.sendOffers(ctx, id, own, &offers) })
		hasTimedOut := err != nil && time.Since(began) >= callTimeout
		defer s.wakeLoop()
		s.mu.Lock()
		defer s.mu.Unlock()
		p.isCalling = false
		p.attemptedAt = began
		p.calledBoot = boot
		p.sentVersion = own.Version
		p.err = err
		p.hasTimedOut = hasTimedOut
		if err == nil {
			p.receive(offers)
		}
	})
}

func (s *Service) sendOffers(ctx context.Context, id string, own nodeOffers, response *nodeOffers) error {
	body, err := json.Marshal(own)
	if err != nil {
		return err
	}
	body, err = s.cluster.Call(ctx, id, rpcOffers, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}

func (s *Service) handleOffers(ctx context.Context, body []byte) ([]byte, error) {
	var offers nodeOffers
	if err := json.Unmarshal(body, &offers); err != nil {
		return nil, err
	}
	if len(s.addresses) == 0 {
		return json.Marshal(nodeOffers{})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx == nil {
		return nil, errors.New("the node is starting or stopping")
	}
	p := s.peer(transport.CallerID(ctx))
	hasChanged := offers.Process != p.offers.Process || offers.Version != p.offers.Version
	p.receive(offers)
	if hasChanged {
		s.update()
		s.wakeLoop()
	}
	return json.Marshal(s.own)
}

// withdrawOffers tells the peers of an active node that it stops. s.mu must be held.
func (s *Service) withdrawOffers() {
	if !s.own.isActive() {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, withdrawTimeout)
	defer cancel()
	last := nodeOffers{Process: s.own.Process, Version: s.own.Version + 1}
	var calls task.Group
	for id, p := range s.peers {
		if len(p.offers.Offers) > 0 {
			calls.Go(func() { _ = s.sendOffers(ctx, id, last, &nodeOffers{}) }) // otherwise its probes fail
		}
	}
	calls.Wait()
}
