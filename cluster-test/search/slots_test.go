package search

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const (
	maxConns = 2
	// slotTimeout covers the return of slots after a partition, and the requests in the queue.
	slotTimeout = 10 * time.Second
	// occupationTime outlasts the detection of a failed coordinator.
	occupationTime = 12 * time.Second

	limitedAddr = "127.0.0.1:82"
)

// limitedTemplate is an upstream whose limit the nodes reach. No fault affects its server.
const limitedTemplate = `
	upstream limited { zone limited 64k sync; server %s max_conns=%d; queue 100; }
	server { listen 82; location / { proxy_pass http://limited; } }`

// slots is the state of the upstream "limited".
type slots struct {
	server *nodetest.Backend // nil without sync

	occupier      *node // nil unless long requests have all slots
	occupiedUntil time.Time
	mayExceed     exception // during the occupation
}

// occupySlots gives all slots to long requests on one of some nodes, and queues a request on each other node. The step that follows
// then finds the slots in use.
func (r *run) occupySlots(candidates []*node) {
	s := &r.slots
	candidates = filter(candidates, func(n *node) bool { return !n.starting })
	if s.server == nil || s.occupier != nil || len(candidates) == 0 || r.promises.maySplitSlots() != promised {
		return
	}
	s.occupier = candidates[len(candidates)-1]
	s.occupiedUntil = time.Now().Add(occupationTime + slotTimeout)
	s.mayExceed = promised
	s.server.TakePeak()
	for range maxConns {
		go get(nodetest.NewUserOn(s.occupier.Shell, occupationTime+slotTimeout/2), limitedAddr, "/slow?"+occupationTime.String())
	}
	time.Sleep(50 * time.Millisecond) // simulated
	for _, n := range without(r.running(), []*node{s.occupier}) {
		go get(nodetest.NewUserOn(n.Shell, occupationTime+slotTimeout/2), limitedAddr, "/slow?100ms")
	}
	time.Sleep(50 * time.Millisecond) // simulated
}

// checkOccupiedSlots runs in each round of requests.
func (r *run) checkOccupiedSlots() {
	s := &r.slots
	if s.occupier == nil {
		return
	}
	if s.mayExceed == promised {
		s.mayExceed = r.promises.maySplitSlots()
	}
	if peak := s.server.TakePeak(); r.isEnforced("slots in use stay reserved", s.mayExceed) && peak > maxConns {
		r.violate(slotsKept, "while %s has all slots, a server with max_conns=%d gets %d requests", s.occupier, maxConns, peak)
	}
	if time.Now().After(s.occupiedUntil) {
		s.occupier = nil
	}
}

// checkSlots makes the nodes compete for the slots, which any node may have kept from the last time.
func (r *run) checkSlots() {
	if r.slots.server == nil || r.slots.occupier != nil {
		return
	}
	nodes := filter(r.running(), func(n *node) bool {
		isUnplugged := slices.ContainsFunc(r.faults, func(f *fault) bool { return f.name == "network" && slices.Contains(f.nodes, n) })
		return !n.starting && !isUnplugged
	})
	isEnforced := r.isEnforced("the nodes share the slots", r.promises.maySplitSlots())
	if peak := r.competeForSlots(nodes); peak > maxConns && isEnforced {
		r.violate(slotsKept, "%v send %d requests to a server with max_conns=%d", nodes, peak, maxConns)
	}
}

// checkAllSlotsUsable checks that the history has lost no slot, and created none.
func (r *run) checkAllSlotsUsable() {
	if r.slots.server == nil {
		return
	}
	r.observeFor(time.Until(r.promises.repairedAt.Add(detectionTime + time.Second)))
	for r.slots.occupier != nil {
		r.observeFor(observeInterval)
	}
	r.checkSlots()
	for _, n := range r.running() {
		if peak := r.competeForSlots([]*node{n}); peak != maxConns {
			r.violate(slotsKept, "%s can use %d of %d slots", n, peak, maxConns)
		}
	}
}

// competeForSlots sends maxConns requests through each node at once, and returns the most that the server has had.
func (r *run) competeForSlots(nodes []*node) (peak int) {
	senders := slices.Repeat(nodes, maxConns)
	responses := make([]string, len(senders))
	r.slots.server.TakePeak()
	r.observeWhile(func() {
		inParallel(senders, func(i int, n *node) {
			responses[i] = get(nodetest.NewUserOn(n.Shell, slotTimeout), limitedAddr, "/slow?100ms")
		})
	})
	for i, response := range responses {
		if response != r.slots.server.Name {
			r.violate(slotsKept, "%s gets no slot: %.100q", senders[i], response)
		}
	}
	return r.slots.server.TakePeak()
}
