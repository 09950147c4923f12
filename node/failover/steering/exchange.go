package steering

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strings"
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
	// A holder repeats a refused offer at joinInterval during joinPeriod. Until a peer has it, that peer would reset the holder's connections.
	joinInterval = 100 * time.Millisecond
	joinPeriod   = 5 * time.Second
)

var errNotRunning = errors.New("the node is starting or stopping")

// nodeOffers has a node's offers for the addresses for which some node is active. It is an RPC format.
type nodeOffers struct {
	Process uint64  `json:"process"`          // random
	Origin  uint64  `json:"origin,omitempty"` // the same, but an upgrade passes it on with the connections
	Version uint64  `json:"version"`          // increases with each change
	Offers  []offer `json:"offers,omitempty"`
}

// peer is another member of the cluster.
type peer struct {
	name    string
	link    string // the address of its cluster port
	isAlive bool
	lostAt  time.Time // when this node has noticed that isAlive is no longer true
	offers  nodeOffers
	heardAt time.Time

	listedAt map[netip.Addr]time.Time // when its list of connections has last arrived, even an empty one

	isKnocking      bool // see Service.knock
	knockedAt       time.Time
	answeredKnockAt time.Time
	endedAt         time.Time // when its machine has last refused a connection to the cluster port

	isCalling   bool
	attemptedAt time.Time // when the last call that has ended began
	calledBoot  uint64    // its start count at that time
	sentVersion uint64    // of the offers in that call
	err         error     // of that call
	hasTimedOut bool      // that call
	failedAt    time.Time // when the first of the calls began that have failed in a row
}

// offerFor returns the zero offer if there is none.
func (p *peer) offerFor(addr netip.Addr) offer {
	if i := slices.IndexFunc(p.offers.Offers, func(o offer) bool { return o.Addr == addr }); i >= 0 {
		return p.offers.Offers[i]
	}
	return offer{}
}

// isResponsive reports whether the peer's offers are up to date.
func (p *peer) isResponsive() bool { return p.isAlive && p.err == nil }

// isNotRunning reports whether the peer has answered the last call with errNotRunning.
func (p *peer) isNotRunning() bool {
	return p.err != nil && strings.Contains(p.err.Error(), errNotRunning.Error())
}

// mayBeJoining reports whether the peer has just begun to refuse calls, as it does until each of the two nodes knows that the other has joined.
func (p *peer) mayBeJoining() bool {
	isRefusing := p.isAlive && p.err != nil && !p.hasTimedOut
	return isRefusing && time.Since(p.failedAt) < joinPeriod
}

// offerOf returns the offer of a peer. A holder counts as active when it may be losing the address, because it may be
// unable to say so.
func (s *Service) offerOf(a *address, id string) offer {
	p := s.peer(id)
	o := p.offerFor(a.addr)
	if o.Stands && !o.IsActive && (a.isAssigned || !p.isAlive || a.lists[id].hasJustStopped()) {
		o.IsActive = true
		o.Holds = !a.isAssigned
	}
	return o
}

func (p *peer) receive(offers nodeOffers) {
	if offers.Process != p.offers.Process || offers.Version >= p.offers.Version { // a call and a response may cross
		p.offers = offers
	}
	p.heardAt = time.Now()
}

func (n *nodeOffers) hasConnections() bool {
	return slices.ContainsFunc(n.Offers, func(o offer) bool { return o.IsActive || o.Stands })
}

func (s *Service) isPeerActive(id string) bool {
	return slices.ContainsFunc(s.addresses, func(a *address) bool { return s.offerOf(a, id).IsActive })
}

func (s *Service) peer(id string) *peer {
	if s.peers[id] == nil {
		s.peers[id] = &peer{name: id, listedAt: map[netip.Addr]time.Time{}}
	}
	return s.peers[id]
}

// followMembers updates the peers, and lets their offers expire.
func (s *Service) followMembers(members []gossip.Member) {
	isAlive := map[string]bool{}
	isMember := map[string]bool{}
	for _, m := range members {
		isMember[m.ID] = true
		if m.Alive && m.ID != s.selfID {
			p := s.peer(m.ID)
			p.name = m.Name
			p.link = m.Link
			isAlive[m.ID] = true
		}
	}
	for id, p := range s.peers {
		if p.isAlive && !isAlive[id] {
			p.lostAt = time.Now()
		}
		p.isAlive = isAlive[id]
		if time.Since(p.heardAt) < offerLifetime {
			continue
		}
		p.offers.Offers = slices.DeleteFunc(slices.Clone(p.offers.Offers), func(o offer) bool {
			a := s.findAddress(o.Addr)
			return a == nil || !s.needsOffer(a, id, isMember[id])
		})
		if len(p.offers.Offers) > 0 {
			continue
		}
		p.offers = nodeOffers{}
		if !p.isAlive && !p.isCalling && !p.isKnocking {
			delete(s.peers, id)
		}
	}
}

// needsOffer reports whether the offer of a peer counts without a recent exchange.
func (s *Service) needsOffer(a *address, id string, isMember bool) bool {
	p := s.peers[id]
	o := p.offerFor(a.addr)
	way := a.paths[id]
	switch {
	case way != nil && (!a.isSilent(p, way) || s.awaits(a, id)): // its kernel answers, as during its upgrade, or it may return
		return true
	case o.Stands && !o.IsActive:
		return p.isAlive || (way == nil && time.Since(p.lostAt) < offerLifetime)
	}
	return isMember && !o.IsActive && a.isOffering() // it may take the address while this node cannot reach it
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
	s.own.Origin = s.origin.Load()
	if !reflect.DeepEqual(offers, s.own.Offers) {
		s.own.Offers = offers
		s.own.Version++
	}
}

// callPeers starts the exchanges that are due.
func (s *Service) callPeers(members []gossip.Member) {
	isActive := slices.ContainsFunc(s.addresses, func(a *address) bool { return time.Since(a.activeAt) < lingerPeriod })
	isOffering := slices.ContainsFunc(s.addresses, func(a *address) bool { return time.Since(a.offeringAt) < lingerPeriod })
	for _, m := range members {
		p := s.peers[m.ID]
		if p == nil || !p.isAlive || p.isCalling {
			continue
		}
		var interval time.Duration
		switch {
		case isOffering && p.mayBeJoining():
			interval = joinInterval
		case isActive || s.isPeerActive(m.ID):
			interval = p.callInterval()
		case isOffering && p.err != nil:
			interval = refreshInterval
		case isOffering || (p.offers.hasConnections() && time.Since(p.heardAt) > 2*idleInterval): // its last offer may have got lost
			interval = idleInterval
		default:
			continue
		}
		if p.sentVersion != s.own.Version || p.calledBoot != m.Boot || time.Since(p.attemptedAt) >= interval {
			s.call(m.ID, p, m.Boot)
		}
	}
}

func (s *Service) hasJoiningPeer() bool {
	for _, p := range s.peers {
		if p.mayBeJoining() {
			return true
		}
	}
	return false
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
		err := s.env.Tasks.Run("packet steering", func() error { return s.callJSON(ctx, id, rpcOffers, own, &offers) })
		hasTimedOut := err != nil && time.Since(began) >= callTimeout
		defer s.wakeLoop()
		s.mu.Lock()
		defer s.mu.Unlock()
		p.isCalling = false
		p.attemptedAt = began
		p.calledBoot = boot
		p.sentVersion = own.Version
		if err != nil && p.err == nil {
			p.failedAt = began
		}
		p.err = err
		p.hasTimedOut = hasTimedOut
		if err == nil {
			p.receive(offers)
		}
	})
}

func (s *Service) callJSON(ctx context.Context, id, method string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	body, err = s.cluster.Call(ctx, id, method, body)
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
		return nil, errNotRunning
	}
	id := transport.CallerID(ctx)
	p := s.peer(id)
	hasChanged := !reflect.DeepEqual(offers, p.offers)
	p.receive(offers)
	if hasChanged {
		s.update()
	}
	if hasChanged || !s.isPeerActive(id) { // the loop may be idle
		s.wakeLoop()
	}
	return json.Marshal(s.own)
}

// withdrawOffers tells the peers of an active node that it stops. s.mu must be held.
func (s *Service) withdrawOffers() {
	if !s.own.hasConnections() {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, withdrawTimeout)
	defer cancel()
	last := nodeOffers{Process: s.own.Process, Origin: s.own.Origin, Version: s.own.Version + 1}
	var calls task.Group
	for id, p := range s.peers {
		if len(p.offers.Offers) > 0 {
			calls.Go(func() { _ = s.callJSON(ctx, id, rpcOffers, last, &nodeOffers{}) }) // otherwise its probes fail
		}
	}
	calls.Wait()
}
