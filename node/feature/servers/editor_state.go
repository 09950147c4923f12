package servers

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// setAdminState returns the change that sets the admin state of a server line, or of one of its resolved addresses.
func (e *upstreamEditor) setAdminState(name string, kind state.AdminState, reason string) (state.Change, error) {
	target, err := e.findUniqueServer(name)
	if err == nil {
		return e.alsoClearPerAddressStates(&state.SetAdminState{Target: target, State: kind, Reason: reason}, target.ID, kind), nil
	}
	if admin.CodeOf(err) != admin.ServerNotFound {
		return nil, err
	}
	if peers := e.peersAtAddress(name); len(peers) > 0 {
		return e.alsoRestoreOtherAddress(e.setAdminStateOfAddress(peers, kind, reason), name, kind), nil
	}
	// The admin state of an address can be cleared even if DNS no longer returns that address.
	if id, ok := e.findAddressWithAdminState(name); ok && (kind == state.AdminStateNone || kind == state.AdminStateUp) {
		return e.alsoRestoreOtherAddress(&state.SetAdminState{Target: e.targetForServer(id)}, name, kind), nil
	}
	return nil, err
}

func (e *upstreamEditor) targetForServer(id state.ServerID) state.Target {
	return state.Target{Upstream: e.conf.Key(), ID: id}
}

// setAdminStateOfAddress returns the change that sets the admin state of peers, which all have the same address.
func (e *upstreamEditor) setAdminStateOfAddress(peers []*upstream.Peer, kind state.AdminState, reason string) state.Change {
	p := peers[0]
	e.lastMatchedAddress = p.AddrText
	change := state.SetAdminState{Target: e.targetForServer(state.ServerID(p.AdminStateKey)), State: kind, Reason: reason}
	if p.AdminStateKey != p.ServerLineID && kind == state.AdminStateUp && !slices.ContainsFunc(peers, e.lineIsDownOrDraining) {
		change.State = state.AdminStateNone // storing "up" for the address would override a later "down" of its server line
	}
	if change.State == state.AdminStateNone || !slices.ContainsFunc(peers, func(p *upstream.Peer) bool { return p.AdminStateKey != p.ID }) {
		return &change // use the command of the lowest level that suffices
	}
	return &state.SetAddressAdminState{SetAdminState: change, Address: p.AddrText}
}

// lineIsDownOrDraining reports whether p's server line is down or draining.
func (e *upstreamEditor) lineIsDownOrDraining(p *upstream.Peer) bool {
	if o, ok := e.committedEdits.AdminStates.Get(state.ServerID(p.ServerLineID)); ok {
		return o.State != state.AdminStateUp
	}
	return p.LineIsDownOrDraining()
}

// alsoClearPerAddressStates extends a change of a server line's admin state so that it also clears any less restrictive
// states of the line's addresses. Addresses that keep a more restrictive state are listed in e.resultNote.
func (e *upstreamEditor) alsoClearPerAddressStates(c state.Change, line state.ServerID, kind state.AdminState) state.Change {
	if len(e.committedEdits.AdminStates) == 0 || kind == state.AdminStateNone {
		return c
	}
	steps := state.Batch{c}
	rank := []state.AdminState{state.AdminStateUp, state.AdminStateDrain, state.AdminStateDown}
	var notes []string
	for _, p := range e.resolvedPeersOf(line) {
		id := state.ServerID(p.AdminStateKey)
		switch o, ok := e.committedEdits.AdminStates.Get(id); {
		case !ok || o.State == kind:
		case slices.Index(rank, o.State) < slices.Index(rank, kind):
			steps = append(steps, &state.SetAdminState{Target: e.targetForServer(id)})
		default:
			notes = append(notes, fmt.Sprintf("address %s keeps its own admin state %q", p.AddrText, o.State))
		}
	}
	e.resultNote = strings.Join(notes, "; ")
	if len(steps) == 1 {
		return c
	}
	e.historyAction = "edit"
	return &steps
}

// resolvedPeersOf returns those peers of a server line whose admin state is stored per resolved address rather than for
// the line.
func (e *upstreamEditor) resolvedPeersOf(line state.ServerID) []*upstream.Peer {
	return slices.DeleteFunc(e.currentPeers(), func(p *upstream.Peer) bool {
		return state.ServerID(p.ServerLineID) != line || p.AdminStateKey == p.ServerLineID
	})
}

// peersAtAddress returns the peers at an address, given directly or as ServerIDPrefix plus a peer ID. It omits the peers of a
// just-removed server, which the balancer may still have.
func (e *upstreamEditor) peersAtAddress(name string) []*upstream.Peer {
	peers := e.currentPeers()
	address := canonicalAddress(name)
	if id, ok := strings.CutPrefix(name, ServerIDPrefix); ok {
		if i := slices.IndexFunc(peers, func(p *upstream.Peer) bool { return FormatServerID(p.ID) == id }); i >= 0 {
			address = peers[i].AddrText
		}
	}
	return slices.DeleteFunc(peers, func(p *upstream.Peer) bool { return p.AddrText != address || e.serverLineName(p) == "" })
}

// findAddressWithAdminState returns the ID of an address that has an admin state, whether or not DNS still returns it.
func (e *upstreamEditor) findAddressWithAdminState(name string) (state.ServerID, bool) {
	address := canonicalAddress(name)
	id := state.ServerID(upstream.NewServerID(e.conf.Key(), address))
	_, ok := e.committedEdits.AdminStates.Get(id)
	if ok {
		e.lastMatchedAddress = address
	}
	return id, ok
}

// canonicalAddress formats an IP address like upstream.Peer.Text, with port 80 by default. Other text is returned
// unchanged.
func canonicalAddress(name string) string {
	for _, text := range []string{name, name + ":80"} {
		if addr, err := netip.ParseAddrPort(text); err == nil {
			return addr.String()
		}
	}
	return name
}

// findServerLine is like findUniqueServer, for changes that apply to a whole "server" line and not to one of its
// resolved addresses.
func (e *upstreamEditor) findServerLine(name string) (state.Target, error) {
	target, err := e.findUniqueServer(name)
	if admin.CodeOf(err) == admin.ServerNotFound {
		if peers := e.peersAtAddress(name); len(peers) > 0 {
			return target, fmt.Errorf("%s is a resolved address in upstream %q and can only be set to up, drain or down; "+
				"for other changes, use its server name %s",
				peers[0].AddrText, e.conf.Name, e.serverLineName(peers[0]))
		}
	}
	return target, err
}

// serverLineName returns the name in the "server" line that peer p belongs to, or "" if that line no longer exists.
func (e *upstreamEditor) serverLineName(p *upstream.Peer) (name string) {
	e.eachServer(func(s *config.ServerLine, _ bool) {
		line := *s
		if changed, ok := e.committedEdits.Edited.Get(overlay.ServerID(e.conf.Key(), s)); ok {
			line.ApplyEdit(&changed.Edit) // apply the edit first, because the server ID is derived from the route
		}
		if overlay.ServerID(e.conf.Key(), &line) == state.ServerID(p.ServerLineID) {
			name = s.Address
		}
	})
	return name
}

// resolvedAddresses returns the addresses that the upstream's servers resolve to, except those written literally in a
// server line.
func (e *upstreamEditor) resolvedAddresses() (list []string) {
	for _, p := range e.currentPeers() {
		if p.AdminStateKey != p.ServerLineID {
			list = append(list, p.AddrText)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
