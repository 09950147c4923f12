package node

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// Admin state is stored for a server line or for one address. An address's state takes precedence. It is keyed by the
// address alone, so it survives changes to the DNS records.

// setAdminState returns the change that sets the admin state of a server line, or of one of its resolved addresses.
func (e *upstreamEditor) setAdminState(name string, kind consensus.AdminState, why string) (consensus.Change, error) {
	at, err := e.findOne(name)
	if err == nil {
		return e.withAddressStates(&consensus.GiveOrder{Target: at, Kind: kind, Why: why}, at.ID, kind), nil
	}
	if _, missing := errors.AsType[*noServerError](err); !missing {
		return nil, err
	}
	if peers := e.peersAt(name); len(peers) > 0 {
		return e.setAddressState(peers, kind, why), nil
	}
	// An address that has left DNS can still have its state removed.
	if id, ok := e.addressWithState(name); ok && (kind == consensus.AdminStateNone || kind == consensus.AdminStateUp) {
		return &consensus.GiveOrder{Target: e.target(id)}, nil
	}
	return nil, err
}

func (e *upstreamEditor) target(id consensus.ServerID) consensus.Target {
	return consensus.Target{Upstream: e.conf.Key(), ID: id}
}

// setAddressState returns the change that sets the admin state of peers, which all have the same address.
func (e *upstreamEditor) setAddressState(peers []*upstream.Peer, kind consensus.AdminState, why string) consensus.Change {
	p := peers[0]
	e.lastAddress = p.Text
	order := consensus.GiveOrder{Target: e.target(consensus.ServerID(p.AdminID)), Kind: kind, Why: why}
	if p.AdminID != p.Line && kind == consensus.AdminStateUp && !slices.ContainsFunc(peers, e.lineIsDownOrDraining) {
		order.Kind = consensus.AdminStateNone // a stored "up" would only hide a later "down" of the line
	}
	if order.Kind == consensus.AdminStateNone || !slices.ContainsFunc(peers, func(p *upstream.Peer) bool { return p.AdminID != p.ID }) {
		return &order // compatible with older nodes
	}
	return &consensus.SetAddressState{GiveOrder: order, Address: p.Text}
}

// lineIsDownOrDraining reports whether p's server line is down or draining.
func (e *upstreamEditor) lineIsDownOrDraining(p *upstream.Peer) bool {
	if o, ok := e.edits.Orders.Get(consensus.ServerID(p.Line)); ok {
		return o.Kind != consensus.AdminStateUp
	}
	return p.LineIsDownOrDraining()
}

// withAddressStates extends a change of a line's admin state so that it also clears any less restrictive states of the
// line's addresses. Addresses that keep a more restrictive state are listed in e.note.
func (e *upstreamEditor) withAddressStates(c consensus.Change, line consensus.ServerID, kind consensus.AdminState) consensus.Change {
	if len(e.edits.Orders) == 0 || kind == consensus.AdminStateNone {
		return c
	}
	steps := consensus.Batch{c}
	rank := []consensus.AdminState{consensus.AdminStateUp, consensus.AdminStateDrain, consensus.AdminStateDown}
	var notes []string
	for _, p := range e.addressesOf(line) {
		id := consensus.ServerID(p.AdminID)
		switch o, ok := e.edits.Orders.Get(id); {
		case !ok || o.Kind == kind:
		case slices.Index(rank, o.Kind) < slices.Index(rank, kind):
			steps = append(steps, &consensus.GiveOrder{Target: e.target(id)})
		default:
			notes = append(notes, fmt.Sprintf("%s stays %s, which was set for that address", p.Text, o.Kind))
		}
	}
	e.note = strings.Join(notes, "; ")
	if len(steps) == 1 {
		return c
	}
	e.action = "edit"
	return &steps
}

// addressesOf returns the peers of a line that have an admin state of their own.
func (e *upstreamEditor) addressesOf(line consensus.ServerID) []*upstream.Peer {
	return slices.DeleteFunc(e.peers(), func(p *upstream.Peer) bool { return consensus.ServerID(p.Line) != line || p.AdminID == p.Line })
}

// peersAt returns the peers at an address, given directly or as control.IDPrefix plus a peer ID. It omits the peers of a
// just-removed server, which the balancer may still have.
func (e *upstreamEditor) peersAt(name string) []*upstream.Peer {
	peers, address := e.peers(), canonicalAddress(name)
	if id, ok := strings.CutPrefix(name, control.IDPrefix); ok {
		if i := slices.IndexFunc(peers, func(p *upstream.Peer) bool { return control.HexID(p.ID) == id }); i >= 0 {
			address = peers[i].Text
		}
	}
	return slices.DeleteFunc(peers, func(p *upstream.Peer) bool { return p.Text != address || e.lineName(p) == "" })
}

// addressWithState returns the ID of an address that has an admin state, whether or not DNS still returns it.
func (e *upstreamEditor) addressWithState(name string) (consensus.ServerID, bool) {
	address := canonicalAddress(name)
	id := consensus.ServerID(upstream.NewServerID(e.conf.Key(), address))
	_, ok := e.edits.Orders.Get(id)
	if ok {
		e.lastAddress = address
	}
	return id, ok
}

// canonicalAddress formats an IP address like upstream.Peer.Text, with port 80 by default. Other text is returned
// unchanged.
func canonicalAddress(name string) string {
	for _, text := range []string{name, name + ":80"} {
		if at, err := netip.ParseAddrPort(text); err == nil {
			return at.String()
		}
	}
	return name
}

// findLine is findOne for changes that apply only to a whole server line.
func (e *upstreamEditor) findLine(name string) (consensus.Target, error) {
	at, err := e.findOne(name)
	if _, missing := errors.AsType[*noServerError](err); missing {
		if peers := e.peersAt(name); len(peers) > 0 {
			return at, fmt.Errorf("%s is a resolved address in upstream %q: it can only be set up, drain or down; to change its server, name %s",
				peers[0].Text, e.conf.Name, e.lineName(peers[0]))
		}
	}
	return at, err
}

// lineName returns the name of the line that p belongs to, or "" if there is none any more.
func (e *upstreamEditor) lineName(p *upstream.Peer) (name string) {
	e.eachServer(func(s *config.ServerLine, _ bool) {
		line := *s
		if changed, ok := e.edits.Changed.Get(serverID(e.conf.Key(), s)); ok {
			line.Edit(&changed.Edit) // the route is part of the ID
		}
		if serverID(e.conf.Key(), &line) == consensus.ServerID(p.Line) {
			name = s.Address
		}
	})
	return name
}

// resolvedAddresses returns the resolved addresses that are not also the name of a line.
func (e *upstreamEditor) resolvedAddresses() (list []string) {
	for _, p := range e.peers() {
		if p.AdminID != p.Line {
			list = append(list, p.Text)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
