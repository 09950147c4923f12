package servers

import (
	"slices"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/idle"
	"github.com/weir-lb/weir/lb/upstream"
)

// drainedWith returns the addresses that drain only because they belong to the same backend as the named one. DNS may no longer pair them.
func (e *upstreamEditor) drainedWith(name string) (ids []state.ServerID) {
	address := canonicalAddress(name)
	if peers := e.peersAtAddress(name); len(peers) > 0 {
		address = peers[0].AddrText
	}
	for id, record := range e.committedEdits.AdminStates.All() {
		if record.State == state.AdminStateDrain && idle.IsDrainedWith(record.Reason, address) {
			ids = append(ids, id)
		}
	}
	return ids
}

// alsoRestoreOtherAddress extends a change that returns an address to service, so that an address that was drained with it returns too.
func (e *upstreamEditor) alsoRestoreOtherAddress(c state.Change, name string, kind state.AdminState) state.Change {
	if kind != state.AdminStateNone && kind != state.AdminStateUp {
		return c
	}
	steps := state.Batch{c}
	named := e.lastMatchedAddress
	for _, id := range e.drainedWith(name) {
		peers := slices.DeleteFunc(e.currentPeers(), func(p *upstream.Peer) bool { return state.ServerID(p.AdminStateKey) != id })
		if len(peers) > 0 {
			steps = append(steps, e.setAdminStateOfAddress(peers, kind, ""))
		} else {
			steps = append(steps, &state.SetAdminState{Target: e.targetForServer(id)})
		}
		e.resultNote = "the other address of its backend has returned to service too"
		e.historyAction = "edit"
	}
	e.lastMatchedAddress = named
	return joinChanges(steps)
}
