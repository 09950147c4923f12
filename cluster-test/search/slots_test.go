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
)

// limitedTemplate is an upstream whose limit the nodes reach. No fault affects its server.
const limitedTemplate = `
	upstream limited { zone limited 64k sync; server %s max_conns=%d; queue 100; }
	server { listen 82; location / { proxy_pass http://limited; } }`

// checkSlots makes the nodes compete for the slots, which any node may have kept from the last time.
func (r *run) checkSlots() {
	if r.limited == nil {
		return
	}
	nodes := filter(r.running(), func(n *node) bool {
		isUnplugged := slices.ContainsFunc(r.faults, func(f *fault) bool { return f.name == "network" && slices.Contains(f.nodes, n) })
		return !n.starting && !isUnplugged
	})
	isPromised := r.promises.sharesSlots()
	if peak := r.competeForSlots(nodes); peak > maxConns && isPromised {
		r.violate(slotsKept, "%v send %d requests to a server with max_conns=%d", nodes, peak, maxConns)
	}
}

// checkAllSlotsUsable checks that the history has lost no slot, and created none.
func (r *run) checkAllSlotsUsable() {
	if r.limited == nil {
		return
	}
	r.observeFor(time.Until(r.promises.repairedAt.Add(detectionTime + time.Second)))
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
	r.limited.TakePeak()
	r.observeWhile(func() {
		inParallel(senders, func(i int, n *node) {
			responses[i] = get(nodetest.NewUserOn(n.Shell, slotTimeout), "127.0.0.1:82", "/slow?100ms")
		})
	})
	for i, response := range responses {
		if !isFromBackend(response) {
			r.violate(slotsKept, "%s gets no slot: %.100q", senders[i], response)
		}
	}
	return r.limited.TakePeak()
}
