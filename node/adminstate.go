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

// Admin state is stored for a server line or for one address. That of an address takes precedence, and is keyed by the
// address alone, so it survives any change of the DNS records that lead there.

// order returns the change that sets the admin state of a server line, or of one address that a line resolves to.
func (e *edited) order(name string, kind consensus.OrderKind, why string) (consensus.Change, error) {
	at, err := e.one(name)
	if err == nil {
		return e.withAddresses(&consensus.GiveOrder{Target: at, Kind: kind, Why: why}, at.ID, kind), nil
	}
	if _, missing := errors.AsType[*noServerError](err); !missing {
		return nil, err
	}
	if peers := e.peersAt(name); len(peers) > 0 {
		return e.setAddressState(peers, kind, why), nil
	}
	// An address that has left DNS can still have its state removed.
	if id, ok := e.absentAddress(name); ok && (kind == consensus.OrderNone || kind == consensus.OrderUp) {
		return &consensus.GiveOrder{Target: e.target(id)}, nil
	}
	return nil, err
}

func (e *edited) target(id consensus.ServerID) consensus.Target {
	return consensus.Target{Upstream: e.conf.Key(), ID: id}
}

// setAddressState returns the change that sets the admin state of peers, which all have the same address.
func (e *edited) setAddressState(peers []*upstream.Peer, kind consensus.OrderKind, why string) consensus.Change {
	p := peers[0]
	e.called = p.Text
	order := consensus.GiveOrder{Target: e.target(consensus.ServerID(p.AdminID)), Kind: kind, Why: why}
	if p.AdminID != p.Line && kind == consensus.OrderUp && !slices.ContainsFunc(peers, e.lineIsOut) {
		order.Kind = consensus.OrderNone // a stored "up" would only hide a later "down" of the line
	}
	if order.Kind == consensus.OrderNone || !slices.ContainsFunc(peers, func(p *upstream.Peer) bool { return p.AdminID != p.ID }) {
		return &order // which older nodes understand
	}
	return &consensus.SetAddressState{GiveOrder: order, Address: p.Text}
}

// lineIsOut reports whether the line of p is down or draining.
func (e *edited) lineIsOut(p *upstream.Peer) bool {
	if o, ok := e.edits.Orders.Get(consensus.ServerID(p.Line)); ok {
		return o.Kind != consensus.OrderUp
	}
	return p.LineIsOut()
}

// withAddresses extends a change of the state of a line: it also removes the states of the line's addresses that would let
// more traffic through. Addresses that stay out are named in e.note.
func (e *edited) withAddresses(c consensus.Change, line consensus.ServerID, kind consensus.OrderKind) consensus.Change {
	if len(e.edits.Orders) == 0 || kind == consensus.OrderNone {
		return c
	}
	steps := consensus.Batch{c}
	rank := []consensus.OrderKind{consensus.OrderUp, consensus.OrderDrain, consensus.OrderDown}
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
func (e *edited) addressesOf(line consensus.ServerID) []*upstream.Peer {
	return slices.DeleteFunc(e.peers(), func(p *upstream.Peer) bool { return consensus.ServerID(p.Line) != line || p.AdminID == p.Line })
}

// peersAt returns the peers at an address, which may also be named by a peer's ID behind control.ByID. The balancer may
// still have the peers of a server that has just been removed; they are left out.
func (e *edited) peersAt(name string) []*upstream.Peer {
	peers, address := e.peers(), canonicalAddress(name)
	if id, ok := strings.CutPrefix(name, control.ByID); ok {
		if i := slices.IndexFunc(peers, func(p *upstream.Peer) bool { return control.HexID(p.ID) == id }); i >= 0 {
			address = peers[i].Text
		}
	}
	return slices.DeleteFunc(peers, func(p *upstream.Peer) bool { return p.Text != address || e.lineName(p) == "" })
}

// absentAddress returns the ID of an address that has an admin state, whether or not DNS still returns it.
func (e *edited) absentAddress(name string) (consensus.ServerID, bool) {
	address := canonicalAddress(name)
	id := consensus.ServerID(upstream.NewServerID(e.conf.Key(), address))
	_, ok := e.edits.Orders.Get(id)
	if ok {
		e.called = address
	}
	return id, ok
}

// canonicalAddress returns an IP address as upstream.Peer.Text has it, with port 80 by default, and other text unchanged.
func canonicalAddress(name string) string {
	for _, text := range []string{name, name + ":80"} {
		if at, err := netip.ParseAddrPort(text); err == nil {
			return at.String()
		}
	}
	return name
}

// line is one for changes that apply to a whole server line only.
func (e *edited) line(name string) (consensus.Target, error) {
	at, err := e.one(name)
	if _, missing := errors.AsType[*noServerError](err); missing {
		if peers := e.peersAt(name); len(peers) > 0 {
			return at, fmt.Errorf("%s is a resolved address in upstream %q: it can only be set up, drain or down; to change its server, name %s",
				peers[0].Text, e.conf.Name, e.lineName(peers[0]))
		}
	}
	return at, err
}

// lineName returns the name of the line that p belongs to, or "" if there is none any more.
func (e *edited) lineName(p *upstream.Peer) (name string) {
	e.each(func(s *config.ServerLine, _ bool) {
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

// addresses returns the resolved addresses that are not also the name of a line.
func (e *edited) addresses() (list []string) {
	for _, p := range e.peers() {
		if p.AdminID != p.Line {
			list = append(list, p.Text)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
