package search

import (
	"slices"
	"time"
)

// conflictTime is how long two nodes that see each other's probes may hold one address. The manual says two seconds.
const conflictTime = 2*time.Second + observeInterval

// addressMoves is where an address has been since the last change of a node or a fault.
type addressMoves struct {
	holders       []*node // in order
	conflictSince time.Time
}

func (r *run) forgetMoves() {
	r.moves = map[string]*addressMoves{}
	for _, address := range r.addresses {
		r.moves[address] = &addressMoves{}
	}
}

func (r *run) holdsAddress(n *node) bool {
	return slices.ContainsFunc(r.addresses, func(address string) bool { return slices.Contains(r.nodesAt(address), n) })
}

// mayHoldAddress also counts a share of an address, and an address that may be on its way to the node: it has no holder, or the nodes
// have just changed.
func (r *run) mayHoldAddress(n *node) bool {
	lacksHolder := slices.ContainsFunc(r.addresses, func(address string) bool { return len(r.nodesAt(address)) == 0 })
	mayMoveBack := !r.promises.hasUnpreferredAddress() && time.Since(r.promises.changedAt) < time.Second
	hasClients := r.holdsAddress(n) || distributes(r.settings)
	return hasClients || lacksHolder || mayMoveBack
}

// checkAddress checks that an address has one holder, and moves only for a reason.
func (r *run) checkAddress(address string) {
	holders := r.nodesAt(address)
	before, isFixed := r.promises.fixedHolders[address]
	if r.isEnforced("an address stays", exception("a node has changed").unless(isFixed)) && !slices.Equal(holders, before) {
		r.violate(clientsServed, "%s has moved from %v to %v without need", address, before, holders)
	}

	m := r.moves[address]
	conflicting := filter(holders, func(n *node) bool { return n.isUp() && r.has(n, reachClients) })
	if len(conflicting) < 2 || r.isSegmentSplit() {
		m.conflictSince = time.Now()
	}
	if !m.conflictSince.IsZero() && time.Since(m.conflictSince) > conflictTime+requestTimeout {
		r.violate(clientsServed, "%v hold %s, although they see each other's probes", conflicting, address)
	}
	if m.conflictSince.IsZero() {
		m.conflictSince = time.Now()
	}

	isEnforced := r.isEnforced("an address settles", r.promises.mayMoveAgain())
	if len(holders) != 1 || (len(m.holders) > 0 && m.holders[len(m.holders)-1] == holders[0]) {
		return
	}
	if isEnforced && len(m.holders) > 0 && slices.Contains(m.holders[1:], holders[0]) {
		r.violate(clientsServed, "%s keeps moving: %v, and %s again", address, m.holders, holders[0])
	}
	m.holders = append(m.holders, holders[0])
}
