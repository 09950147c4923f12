package steering

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/netif"
)

const handoverKind = admin.FirstHandoverKind + 22

// handoverState is what the old process of an upgrade passes to the new one, as JSON.
type handoverState struct {
	Limit     keepLimit                        `json:"limit"`
	Origin    uint64                           `json:"origin,omitempty"`
	Peers     map[string]nodeOffers            `json:"peers,omitempty"` // by node ID
	Addresses map[netip.Addr]handedOverAddress `json:"addresses,omitempty"`
}

type handedOverAddress struct {
	Serves bool             `json:"serves,omitempty"`
	Kept   *keeping         `json:"kept,omitempty"`
	Paths  map[string]*path `json:"paths,omitempty"`
}

// Handover implements admin.HandoverSource.
func (s *Service) Handover() admin.Handover {
	return admin.Handover{Kind: handoverKind, Save: s.save, Load: s.load}
}

func (s *Service) save(w io.Writer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := handoverState{
		Limit:     s.limit,
		Origin:    s.origin.Load(),
		Peers:     map[string]nodeOffers{},
		Addresses: map[netip.Addr]handedOverAddress{},
	}
	for id, p := range s.peers {
		if len(p.offers.Offers) > 0 {
			state.Peers[id] = p.offers
		}
	}
	for _, a := range s.addresses {
		state.Addresses[a.addr] = handedOverAddress{Serves: a.serves, Kept: a.kept, Paths: a.paths}
	}
	return json.NewEncoder(w).Encode(state)
}

func (s *Service) load(text []byte) error {
	var state handoverState
	if err := json.Unmarshal(text, &state); err != nil {
		return fmt.Errorf("the connections that other nodes pass on may be lost: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = state.Limit
	s.origin.Store(cmp.Or(state.Origin, s.origin.Load()))
	for id, offers := range state.Peers {
		s.peer(id).receive(offers)
	}
	for _, a := range s.addresses {
		inherited := state.Addresses[a.addr]
		a.serves = inherited.Serves
		a.kept = inherited.Kept
		a.paths = map[string]*path{}
		for id, way := range inherited.Paths {
			if way != nil {
				a.paths[id] = way
			}
		}
		if a.serves && !a.distributes { // the upgrade has removed the parameter
			a.serves = false
			a.kept = &keeping{Since: time.Now()}
		}
	}
	return nil
}

// HandOver stops changing the kernel, and leaves the plans to the other process of an upgrade. That has netif.MaxSteeringLease to
// take them over. s may be nil.
func (s *Service) HandOver() (err error) {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end()
	if s.steerer == nil {
		return nil
	}
	for _, a := range s.addresses {
		a.kept.cancelClosing()
		if a.plan.Addr.IsValid() {
			a.plan.Lease = netif.MaxSteeringLease
			err = errors.Join(err, s.steerer.Apply(a.plan))
		}
	}
	steerer := s.steerer
	s.steerer = nil
	return errors.Join(err, steerer.Detach())
}
